"""`kvctl completion`, and the answer to a shell whose user pressed Tab.

Promises: the same words in bash, zsh and fish. Where nothing can stand, nothing is offered. Never:
prints anything on stderr, which would spoil the line that is being typed.

    bash, zsh, fish ── _KVCTL_COMPLETE=bash kvctl 'kvctl fault kill n' ─► n1, n2, n3: a line each
"""

from __future__ import annotations

import re
import shlex
from typing import Annotated

import typer

from kvctl.cli.commands import needed
from kvctl.cli.line.candidates import Candidate, candidates
from kvctl.cli.line.command import Ctl, command
from kvctl.cli.line.slots import slot_of
from kvctl.cli.line.tree import tree_of
from kvctl.cli.line.words import Usage
from kvctl.effects import Reads

FILES = ":files"
"""The answer that lets the shell offer the files of the directory."""
BREAKS = re.compile(r".*[:=<>|&;(]", re.DOTALL)
"""Bash replaces only what follows the last of these characters."""

BASH = """\
_kvctl() {
    local line
    COMPREPLY=()
    while IFS= read -r line; do
        if [[ $line == :files ]]; then compopt -o default 2>/dev/null; return; fi
        COMPREPLY+=("$line")
    done < <(_KVCTL_COMPLETE=bash "$1" "${COMP_LINE:0:COMP_POINT}" 2>/dev/null)
}
complete -o nosort -F _kvctl kvctl 2>/dev/null || complete -o default -F _kvctl kvctl  # bash 3
"""
ZSH = """\
#compdef kvctl
_kvctl() {
    local line
    local -a found
    while IFS= read -r line; do
        if [[ $line == :files ]]; then _files; return; fi
        found+=("$line")
    done < <(_KVCTL_COMPLETE=zsh "${words[1]}" "${(j: :)words[1,CURRENT-1]} $PREFIX" 2>/dev/null)
    _describe -V kvctl found
}
compdef _kvctl kvctl
"""
FISH = """\
function __kvctl
    set -l found (_KVCTL_COMPLETE=fish kvctl (commandline -cp | string collect) 2>/dev/null)
    if test "$found" = :files
        __fish_complete_path (commandline -ct)
    else
        printf '%s\\n' $found
    end
end
complete -c kvctl -f -k -a '(__kvctl)'
"""
SCRIPTS = {"bash": BASH, "zsh": ZSH, "fish": FISH}


def register(app: typer.Typer) -> None:
    """Add the command."""
    command(app, Reads())(completion)


def completion(
    ctl: Ctl,
    shell: Annotated[str, typer.Argument(metavar="bash|zsh|fish", show_default=False)],
) -> None:
    """Print the tab completion script for your shell."""
    if shell not in SCRIPTS:
        raise Usage(f"the shell must be one of {', '.join(SCRIPTS)}; not {shell!r}")
    print(SCRIPTS[shell], end="")


def split(line: str) -> tuple[list[str], str]:
    """The words of a line before the cursor, and the word that is being typed.

    A quote that is still open is closed first.
    """
    for end in ("", "'", '"'):
        try:
            words = shlex.split(line + end)
        except ValueError:
            continue
        if not line or (line[-1].isspace() and not end):
            return words, ""
        return (words[:-1], words[-1]) if words else ([], "")
    return [], ""


def answer(shell: str, line: str) -> list[str]:
    """The lines that a shell is given for a command line up to the cursor."""
    words, typed = split(line)
    slot = slot_of(tree_of(needed(words[1:])), words[1:], typed)
    found = [] if slot is None else candidates(slot)
    if found is None:
        return [FILES]
    return [_line(shell, each, line, typed) for each in found]


def _line(shell: str, candidate: Candidate, line: str, typed: str) -> str:
    word, told = candidate[0], " ".join(candidate[1].split())
    if shell == "fish":
        return f"{word}\t{told}" if told else word
    if shell == "zsh":
        name = word.replace("\\", "\\\\").replace(":", "\\:")
        return f"{name}:{told}" if told else name
    if not line.endswith(typed) or line[: len(line) - len(typed)].endswith(("'", '"')):
        return word  # inside quotes, where bash replaces the whole word
    done = BREAKS.match(typed)
    rest = word[len(done[0]) :] if done else word
    return re.sub(r"([^\w@%+=:,./-])", r"\\\1", rest)
