"""Unpacks the project's own archives."""

import tarfile


def extract_all(archive, path):
    """Python has extraction filters from 3.11.4 on, and Debian 12 has 3.11.2."""
    archive.extraction_filter = getattr(tarfile, "data_filter", None)
    archive.extractall(path)
