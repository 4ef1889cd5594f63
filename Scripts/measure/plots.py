"""The frame that the README's plots share."""

import contextlib
from collections.abc import Iterator

WIDTH = 860


@contextlib.contextmanager
def frame(title: str, height: int, footnote: str, footnote_y: int) -> Iterator[None]:
    """Prints an SVG document around what the block prints. Text in it may have the classes `title` and `note`."""
    # The plot has its own background, so that it is readable on light and dark pages.
    print(f"""<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}" \
font-family="sans-serif" font-size="13" fill="#1f2328">
<title>{title}</title>
<style>.title {{ font-weight: bold }} .note {{ fill: #59636e; font-size: 12px }}</style>
<rect x=".5" y=".5" width="{WIDTH - 1}" height="{height - 1}" rx="8" fill="#fff" stroke="#d1d9e0"/>
<text x="20" y="{footnote_y}" class="note">{footnote}</text>""")
    yield
    print("</svg>")
