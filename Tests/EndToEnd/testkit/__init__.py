"""Helpers for the end-to-end suites and for the Python in `Scripts`. They need only the standard library.

`Tests/EndToEnd` must be on `sys.path`. A script adds it, or first imports a module that does, such as `harness` or `chromium`.
"""
