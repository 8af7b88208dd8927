"""The commands about keys: the group Data of `kvctl -h`, and `explain` and `why`.

Values that a command prints are data, and go to stdout as they are. What went wrong with a key is
said on stderr, with the key.

    values.py        get, put, delete, exists, cp and explain
    get.py           what `get` does. It needs no typer, so that `kvctl get KEY` starts quickly
    write.py         the same for `put` and `delete`
    stories.py       their option --explain
    largevalues.py   the output of `get` for a stream, or of a collection of more than 1 MB
    change.py        incr, ttl, expire and edit, which read a value and write it again
    editor.py        runs the editor for edit
    convert.py       convert, which gives keys mode `strong`
    scan.py          scan
    watch.py         watch
    lock.py          lock; `kvctl/local/guarded.py` runs its command
    why.py           why
    tables.py        tables, and the option --table
    backup.py        backup create, verify and restore
    backupcreate.py  the work of create, also with --every; `backupmerge.py` that of restore --merge
    progressbar.py   their progress bar
    transfer.py      export and import
    exporting.py     the export of keys to a file or to stdout
    redismove.py     both with the URL of a Redis; `figures.py` prints the summary
    rdbimport.py     the import of an RDB file; `migrating.py` has what it shares with that of a URL
    moveflags.py     the flags that only those two take
    tablemove.py     both with --table; `itemfiles.py` has the files of a DynamoDB export
    exportfile.py    what an export holds, and its file with header and trailer
    exportline.py    the fields of one key in an export, or in any file that is imported
    importfile.py    tells the form of a file, and checks it; `importtable.py` reads CSV and TSV
    importjson.py    what the JSON of an import means; `jsondocument.py` reads it piece by piece
    importoptions.py --key, --value, --columns, --prefix, --ttl and --mode
    importing.py     gathers the lines of an import into batches
    importparts.py   joins the lines of a large collection
    options.py       the arguments and options that several of these have
    salvage.py       exports what is left of a damaged data directory
"""
