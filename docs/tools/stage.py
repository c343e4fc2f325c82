"""stage.py FOLDER: gathers the site's sources: docs/, the README, the files they link to, and the package."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
# A code block, which stays as it is, or the path of a relative link.
LINK = re.compile(r"^```.*?^```|(?<=\]\()(?![a-z]+:)([^)#\s]+)", re.M | re.S)
UNSEARCHED = "---\nsearch:\n  exclude: true\n---\n"
SIGNATURES = """# Python signatures

Generated from the package. The [API reference](python-api.md) explains the arguments.

::: wallaby
::: wallaby.optuna.WallabySampler
::: wallaby.ray.cluster
::: wallaby.spark.cluster
"""


def site_path(source: Path) -> str:
    if source.is_relative_to(DOCS):
        return source.relative_to(DOCS).as_posix()
    name = source.relative_to(ROOT).as_posix()
    return "index.md" if name == "README.md" else f"repository/{name.removesuffix('.md')}.md"


def listing(source: Path) -> str:
    """A page that shows a source file, or those of a folder."""
    names = [source.relative_to(ROOT).as_posix()]
    text = f"# {names[0]}\n"
    if source.is_dir():
        names = subprocess.check_output(["git", "ls-files", source], cwd=ROOT, text=True).splitlines()
    for name in names:
        text += f'\n````{Path(name).suffix[1:] or "text"} title="{name}"\n{(ROOT / name).read_text()}\n````\n'
    return text


def with_site_links(source: Path, pages: list[Path]) -> str:
    """A Markdown file with its links as the site needs them. Adds their targets to `pages`."""

    def moved(link: re.Match[str]) -> str:
        if not link[1]:
            return link[0]
        target = (source.parent / link[1]).resolve()
        if target.exists() and not target.is_relative_to(DOCS) and target not in pages:
            pages.append(target)
        return os.path.relpath(site_path(target), Path(site_path(source)).parent)

    return LINK.sub(moved, source.read_text())


def stage(folder: Path) -> None:
    shutil.copytree(DOCS / "images", folder / "docs/images")
    shutil.copy(DOCS / "tools/tables.css", folder / "docs")
    shutil.copytree(ROOT / "python/wallaby", folder / "python/wallaby")
    navigation = re.findall(r"[\w/-]+\.md", Path(shutil.copy(DOCS / "tools/mkdocs.yml", folder)).read_text())
    pages = [ROOT / "README.md", *DOCS.rglob("*.md")]
    if missing := [site_path(page) for page in pages if site_path(page) not in navigation]:
        sys.exit(f"add {', '.join(missing)} to the navigation in docs/tools/mkdocs.yml")
    (folder / "docs/signatures.md").write_text(SIGNATURES)
    for source in pages:
        text = with_site_links(source, pages) if source.suffix == ".md" else listing(source)
        page = folder / "docs" / site_path(source)
        page.parent.mkdir(parents=True, exist_ok=True)
        page.write_text(text if site_path(source) in navigation else UNSEARCHED + text)


if __name__ == "__main__":
    stage(Path(sys.argv[1]))
