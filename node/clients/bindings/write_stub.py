"""Usage: write_stub.py MODULE. Prints a type stub for the Python module that UniFFI has generated.

The module makes variants subclasses of their enum only at run time, and declares no attributes, so type checkers reject its use.
"""

import ast
import re
import sys
from pathlib import Path

FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
# UniFFI omits the types of an error's fields. All others are strings.
INTEGER_FIELDS = {("Rejected", "code")}
# python/timcluster/_idioms.py adds these.
CONTEXT_MANAGER = """
async def __aenter__(self) -> Messenger: ...
async def __aexit__(self, *_: object) -> None: ...
"""


def comment(node: ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef) -> list[ast.stmt]:
    return [ast.Expr(ast.Constant(ast.get_docstring(node) or ...))]


def declare_function(function: ast.FunctionDef | ast.AsyncFunctionDef) -> ast.stmt:
    function.body = comment(function)
    function.returns = function.returns or ast.Constant(None)
    function.args.kw_defaults = [default and ast.Constant(...) for default in function.args.kw_defaults]
    function.args.defaults = [ast.Constant(...) for _ in function.args.defaults]
    return function


def declare_fields(owner: str, constructor: ast.FunctionDef) -> list[ast.stmt]:
    fields = constructor.args.args[1:] + constructor.args.kwonlyargs
    body: list[ast.stmt] = []
    for field in fields:
        field.annotation = field.annotation or ast.Name("int" if (owner, field.arg) in INTEGER_FIELDS else "str")
        # A field such as `bytes` hides its own type.
        if ast.unparse(field.annotation) == field.arg:
            field.annotation = ast.Name(f"builtins.{field.arg}")
        body.append(ast.AnnAssign(ast.Name(field.arg), field.annotation, None, 1))
    return [*body, declare_function(constructor)]


def declare_class(node: ast.ClassDef, parent: str | None) -> ast.stmt:
    body = comment(node)
    for member in node.body:
        if isinstance(member, ast.ClassDef):
            body.append(declare_class(member, node.name))
        elif isinstance(member, ast.FunctionDef) and member.name == "__init__" and not member.args.vararg:
            body += declare_fields(node.name, member)
        elif isinstance(member, FUNCTIONS) and not member.name.startswith("_"):
            body.append(declare_function(member))
        elif isinstance(member, ast.Assign) and isinstance(member.targets[0], ast.Name):
            body.append(member)
    if node.name == "Messenger":
        body += ast.parse(CONTEXT_MANAGER).body
    if parent or node.name.endswith("Error"):
        node.bases = [ast.Name(parent or "Exception")]
    node.body, node.decorator_list = body, []
    return node


def main(path: str) -> None:
    # A later definition replaces an earlier one.
    stubs: dict[str, ast.stmt] = {}
    for node in ast.parse(Path(path).read_text()).body:
        if isinstance(node, ast.ClassDef) and not node.name.startswith("_"):
            stubs[node.name] = declare_class(node, None)
        elif isinstance(node, FUNCTIONS) and not node.name.startswith("_"):
            stubs[node.name] = declare_function(node)
    print("import asyncio\nimport builtins\nimport enum\nimport typing as _typing")
    for stub in stubs.values():
        # A field named `typing` would hide the module.
        print(re.sub(r"\btyping\.(?=[A-Z])", "_typing.", ast.unparse(stub)))


if __name__ == "__main__":
    main(sys.argv[1])
