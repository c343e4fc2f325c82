"""Finds the source of a function or class of the running script or notebook."""

import ast
import linecache
import sys
import types
from collections.abc import Iterator
from typing import Any, Optional, Union

Function = Union[ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda]


def function_node(function: types.FunctionType) -> Optional[Function]:
    """None if its source is unavailable or ambiguous."""
    code = function.__code__
    found = [
        node
        for node in _nodes(code.co_filename)
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda))
        and getattr(node, "name", "<lambda>") == code.co_name
        and _first_line(node) == code.co_firstlineno
    ]
    return found[0] if len(found) == 1 else None


def class_node(kind: type) -> Optional[ast.ClassDef]:
    """A class does not know where it was defined, but its methods do. Otherwise its last definition counts."""
    codes = [it.__code__ for it in vars(kind).values() if isinstance(it, types.FunctionType)]
    for code in codes:
        for node in _classes(code.co_filename, kind.__name__):
            if node.lineno <= code.co_firstlineno <= (node.end_lineno or 0):
                return node
    cells = [name for name in linecache.cache if "ipykernel" in name or name.startswith("<ipython")]
    for file in filter(None, [vars(sys.modules["__main__"]).get("__file__"), *reversed(cells)]):
        if nodes := _classes(file, kind.__name__):
            return max(nodes, key=lambda node: node.lineno)
    return None


def source_of(node: ast.AST) -> str:
    """As written if it is not indented: generated source may need the newest Python."""
    return str(vars(node).get("source") or ast.unparse(node))


def _first_line(node: Any) -> int:
    return int(min(it.lineno for it in [node, *getattr(node, "decorator_list", [])]))


def _classes(file: str, name: str) -> list[ast.ClassDef]:
    return [node for node in _nodes(file) if isinstance(node, ast.ClassDef) and node.name == name]


def _nodes(file: str) -> Iterator[ast.AST]:
    lines = linecache.getlines(file)
    without_magics = ("\n" if line.lstrip().startswith(("%", "!")) else line for line in lines)
    for text in map("".join, (lines, without_magics)):
        try:
            tree = ast.parse(text)
        except SyntaxError:
            continue
        for node in tree.body:
            vars(node)["source"] = "".join(lines[_first_line(node) - 1 : node.end_lineno]).rstrip()
        return ast.walk(tree)
    return iter(())
