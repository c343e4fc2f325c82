"""Every link and example path in the documentation leads to a file that a clone has."""

import inspect
import pathlib
import posixpath
import re
import subprocess
import unittest

import wallaby

ROOT = pathlib.Path(__file__).resolve().parents[2]


def tracked_files():
    if (ROOT / ".git").exists():
        return subprocess.check_output(["git", "ls-files", "-z"], cwd=ROOT, text=True).split("\0")[:-1]
    # A source archive holds only tracked files, and what was built since.
    folders = [path for path in ROOT.iterdir() if path.is_dir() and path.name not in ("target", "runs")]
    paths = [*ROOT.iterdir(), *(path for folder in folders for path in folder.rglob("*"))]
    return [path.relative_to(ROOT).as_posix() for path in paths if path.is_file()]


def prose(text):
    return re.sub(r"^```.*?^```", "", text, flags=re.M | re.S)


def anchors(text):
    titles = re.findall(r"^#+ (.*)", prose(text), re.M)
    return {re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-") for title in titles}


def broken_references(pages, files):
    """`pages` has the text of each Markdown file by its path."""
    known = {".", *files, *(str(folder) for file in files for folder in pathlib.PurePosixPath(file).parents)}
    for page, text in pages.items():
        for link in re.findall(r"\]\((?![a-z]+:)([^)\s]+)", prose(text)):
            path, _, anchor = link.partition("#")
            target = posixpath.normpath(posixpath.join(posixpath.dirname(page), path)) if path else page
            if target not in known or (anchor and target in pages and anchor not in anchors(pages[target])):
                yield f"{page}: {link}"
        for path in re.findall(r"(?<![\w/.-])examples/[\w./-]*\w", text):
            if path not in known:
                yield f"{page}: {path}"


class Docs(unittest.TestCase):
    def test_links_anchors_and_example_paths_are_tracked(self):
        files = tracked_files()
        pages = {file: (ROOT / file).read_text() for file in files if file.endswith(".md")}
        self.assertIn("docs/hopping.md", pages)
        self.assertEqual(list(broken_references(pages, files)), [])

    def test_a_missing_file_anchor_or_example_is_found(self):
        text = "# A `b.c`\n[1](#a-bc) [2](#d) [3](../examples) [4](e.md)\n```\nwallaby run examples/f.toml\n```"
        found = broken_references({"docs/a.md": text}, ["docs/a.md", "examples/g.toml"])
        self.assertEqual(list(found), ["docs/a.md: #d", "docs/a.md: e.md", "docs/a.md: examples/f.toml"])

    def test_the_api_reference_names_every_function_argument_and_result(self):
        sections = re.findall(
            r"^## ([^\n]+)(.*?)(?=^## |\Z)", (ROOT / "docs/python-api.md").read_text(), re.M | re.S
        )
        words = {name: set(re.findall(r"\w+", text)) for title, text in sections for name in title.split(", ")}
        missing = []
        for name in wallaby.__all__:
            item = getattr(wallaby, name)
            expected, members = [], [item]
            if item in (wallaby.Study, wallaby.Best, wallaby.Loop, wallaby.Trial):
                expected = [member for member in vars(item) if not member.startswith("_")]
                members = [getattr(item, member) for member in expected]
            for function in filter(inspect.isfunction, members):
                expected += inspect.signature(function).parameters
            missing += [f"{name}: {word}" for word in set(expected) - words[name] - {"self", "edition"}]
        self.assertEqual(missing, [])

    def test_the_crates_the_chart_and_the_changelog_have_one_version(self):
        version = re.search(r'^version = "(.*)"', (ROOT / "Cargo.toml").read_text(), re.M)[1]
        self.assertIn(f'\nversion: {version}\nappVersion: "{version}"\n', (ROOT / "helm/Chart.yaml").read_text())
        self.assertEqual(re.search(r"^## (\S+)", (ROOT / "CHANGELOG.md").read_text(), re.M)[1], version)
