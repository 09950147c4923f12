"""MkDocs hooks that build the site from Markdown that is written for GitHub.

The pages of docs keep their paths. Whatever they link to elsewhere in the repository is added below repository/.
"""

import html
import logging
import os
import re
import shutil
import subprocess
import tempfile
from collections import Counter
from pathlib import Path

DOCS = Path(__file__).resolve().parent.parent
ROOT = DOCS.parent
IMAGES = {".gif", ".png", ".svg", ".webp"}
LINK = re.compile(r"\[([^\]]+)\]\(([^)#:]+\.md)\)")
SOURCE_PAGE = """<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width"><meta name="color-scheme" content="light dark">
<title>{name}</title><h3>{name}</h3><pre>{text}</pre></html>
"""

staging = tempfile.TemporaryDirectory(prefix="weir-site")
anchor_uses: Counter = Counter()


def on_config(config):
    logging.getLogger("mkdocs").setLevel(logging.WARNING)  # --quiet would also hide broken links
    stage(DOCS / "README.md")
    shutil.copy(ROOT / "api/dashboard/page/icon.svg", Path(staging.name, "images"))
    index = subprocess.check_output([ROOT / "bin/siteindex"], cwd=staging.name)
    # A script, because a page that was opened as a file cannot fetch JSON.
    Path(staging.name, "search-index.js").write_bytes(b"var searchIndex = " + index)
    config["docs_dir"] = staging.name
    config["site_name"] += " " + re.search(r'version = "(.+)"', (ROOT / "cmd/weir/version.go").read_text("utf-8"))[1]
    config["nav"] = navigation()
    config["mdx_configs"]["toc"]["slugify"] = github_anchor
    return config


def on_page_markdown(markdown: str, **_) -> str:
    anchor_uses.clear()
    return indent_lists(markdown)


def on_page_content(content: str, **_) -> str:
    """Unescape bars in the code of table cells, as GitHub does."""
    return re.sub(r"<td.*?</td>", lambda cell: cell[0].replace(r"\|", "|"), content)


def on_post_build(config) -> None:
    """Remove the files with absolute links, unless the site's URL is known."""
    if not config["site_url"]:
        for name in ["404.html", "sitemap.xml", "sitemap.xml.gz"]:
            Path(config["site_dir"], name).unlink(missing_ok=True)


def github_anchor(heading: str, _separator: str) -> str:
    anchor = re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")
    earlier = anchor_uses[anchor]
    anchor_uses[anchor] += 1
    return f"{anchor}-{earlier}" if earlier else anchor


def navigation() -> list:
    """Return a section for each heading of docs/README.md, with the pages in the first column of its table."""
    nav = [{"Contents": "README.md"}]
    parents = [nav]
    for line in (DOCS / "README.md").read_text("utf-8").splitlines():
        if heading := re.match(r"#(#+) (.*)", line):
            section = []
            del parents[len(heading[1]):]
            parents[-1].append({heading[2]: section})
            parents.append(section)
        elif line.startswith("|"):
            for title, target in LINK.findall(line.split("|")[1]):
                parents[-1].append({title: navigation_entry((DOCS / target).resolve())})
    return nav


def navigation_entry(page: Path):
    """Return the path of a page, or a section if the page has a directory of subpages."""
    path = str(site_path(page))
    if not page.with_suffix("").is_dir():
        return path
    subpages = [
        {title: str(site_path(page.parent / target))}
        for title, target in LINK.findall(page.read_text("utf-8"))
        if target.startswith(page.stem + "/")
    ]
    return [{"Overview": path}, *subpages]


def site_path(source: Path) -> Path:
    """Return the path at which MkDocs finds a file or directory of the repository."""
    if DOCS in source.parents:
        path = source.relative_to(DOCS)
    else:
        path = Path("repository", *(part.lstrip(".") for part in source.relative_to(ROOT).parts))  # MkDocs skips hidden files
    if source.is_dir():
        return path / "files.html"
    return path if source.suffix in {".md", *IMAGES} else path.with_name(path.name + ".html")


def stage(source: Path) -> None:
    """Add a file or directory to the site, with everything that it links to."""
    staged = staging.name / site_path(source)
    if staged.exists():
        return
    staged.parent.mkdir(parents=True, exist_ok=True)
    staged.touch()  # ends cycles of links
    if source.suffix in IMAGES:
        shutil.copyfile(source, staged)
    elif source.suffix == ".md":
        staged.write_text(rewrite_links(source), "utf-8")
    else:
        text = list_directory(source) if source.is_dir() else html.escape(source.read_text("utf-8", "replace"))
        staged.write_text(SOURCE_PAGE.format(name=source.relative_to(ROOT), text=text), "utf-8")


def stage_link(source: Path, target: Path) -> str:
    """Add target to the site, and return its path relative to source."""
    stage(target)
    return os.path.relpath(site_path(target), site_path(source).parent)


def rewrite_links(page: Path) -> str:
    def rewrite(link: re.Match) -> str:
        target = (page.parent / link[2]).resolve()
        if ROOT not in target.parents or not target.exists():
            return link[0]  # MkDocs reports it, unless it is part of an example
        return link[1] + stage_link(page, target)

    return re.sub(r'(\]\(|<img src=")([^\s)"#:]+)(?=[)"#])', rewrite, page.read_text("utf-8"))


def list_directory(directory: Path) -> str:
    """List the files that git tracks, since others may be secret. Examples and a package's own source files are linked."""
    if not shutil.which("git"):
        return "See this directory in weir's source."
    tracked = subprocess.run(["git", "ls-files", "-z"], cwd=directory, capture_output=True, text=True).stdout.split("\0")
    lines = []
    for name in tracked:
        file = directory / name
        is_package_source = file.parent == directory and not name.endswith("_test.go")
        if file.is_file() and (is_package_source or ROOT / "examples" in file.parents):
            url = re.sub(r"\.md$", ".html", stage_link(directory, file).replace("README.md", "index.md"))
            lines.append(f'<a href="{html.escape(url)}">{html.escape(name)}</a>')
        elif "/" in name:
            lines.append(html.escape(name.split("/")[0]) + "/")
    return "\n".join(dict.fromkeys(lines)) or "See this directory in weir's source."


def indent_lists(markdown: str) -> str:
    """Indent the content of list items by four spaces, as Python-Markdown requires. GitHub aligns it with the item's text."""
    lines = []
    columns = []  # where the text of each open list item starts
    in_code = False
    in_nested_block = False
    for line in markdown.splitlines():
        text = line.lstrip(" ")
        indent = len(line) - len(text)
        while text and columns and indent < columns[-1] and not in_code:
            columns.pop()
        item = None if in_code else re.match(r"(-|\d\d?\.) ", text)
        if item and in_nested_block:
            lines.append("")  # or the item would continue that block
        if item or not columns:
            in_nested_block = False
        elif not text:
            in_nested_block = True
        lines.append("    " * len(columns) + line[min(indent, columns[-1]):] if columns else line)
        if item:
            columns.append(indent + item.end())
        if text.startswith("```"):
            in_code = not in_code
    return "\n".join(lines)
