"""Fails if a program for the released Python package may not work with an installed one.

It reads the package's source and its type stub, which is derived from the generated module.
"""

import ast
from collections.abc import Iterator

import snapshot

# The package re-exports all of the second.
FILES = ["__init__.py", "_native/__init__.pyi"]


def show(expression: ast.expr | None) -> str:
    return ast.unparse(expression).replace("_typing.", "") if expression else "Any"


def signature(function: ast.FunctionDef | ast.AsyncFunctionDef) -> Iterator[str]:
    """Each optional parameter is a fact of its own, so that more can be added."""
    parameters, required = function.args, []
    positional = [*parameters.posonlyargs, *parameters.args]
    for index, parameter in enumerate(positional):
        if index < len(positional) - len(parameters.defaults):
            required.append(ast.unparse(parameter))
        else:
            yield f"takes {parameter.arg}: {show(parameter.annotation)} at {index}"
    keywords = []
    for parameter, default in zip(parameters.kwonlyargs, parameters.kw_defaults, strict=True):
        if default:
            yield f"takes {parameter.arg}: {show(parameter.annotation)}"
        else:
            keywords.append(ast.unparse(parameter))
    if keywords:
        required += ["*", *sorted(keywords)]
    kind = "async def" if isinstance(function, ast.AsyncFunctionDef) else "def"
    head = " ".join([*map(show, function.decorator_list), kind])
    yield f"is {head}({', '.join(required).replace('_typing.', '')}) -> {show(function.returns)}"


def statements(parent: str, body: list[ast.stmt]) -> Iterator[str]:
    for node in body:
        match node:
            case ast.ClassDef(name=name):
                facts = ["is a class", *(f"extends {show(base)}" for base in node.bases)]
            case ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name):
                facts = list(signature(node))
            case ast.AnnAssign(target=ast.Name(id=name)):
                facts = [f"is {show(node.annotation)}"]
            case ast.Assign(targets=[ast.Name(id=name)]):
                facts = [f"equals {show(node.value)}"]
            case ast.ImportFrom(names=[ast.alias(name="*" as name)]):
                facts = [f"includes {node.module}"]
            case _:
                continue
        if name == "__init__" or not name.startswith("_"):
            yield from (f"{parent}{name} {fact}" for fact in facts)
            if isinstance(node, ast.ClassDef):
                yield from statements(f"{parent}{name}.", node.body)


def main() -> None:
    arguments = snapshot.parse_arguments(__doc__, "the installed package timcluster")
    modules = (ast.parse((arguments.directory / file).read_bytes()) for file in FILES)
    current = {statement for module in modules for statement in statements("", module.body)}
    if not arguments.write:
        # A function that returned nothing may return a value.
        current |= {f"{statement.split(' -> ')[0]} -> None" for statement in current if " -> " in statement}
    (snapshot.write if arguments.write else snapshot.check)(arguments.snapshot, current)


if __name__ == "__main__":
    main()
