"""Compares two directories of rustdoc JSON, and fails if a program for the first may not compile with the second.

Each version is reduced to a set of statements that programs can rely on, such as a function's signature, an implemented
trait or the complete list of a struct's fields. Every statement of the release must still hold. The comparison is
conservative: it also rejects a signature that only became more general. e2e/release/check-api runs it.
"""

import json
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

Json = Any

FORMAT_VERSION = 57
# Stable Rust cannot name these auto traits.
UNSTABLE_TRAITS = {"core::Freeze", "core::UnsafeUnpin"}


def variant(value: Json) -> tuple[str, Json]:
    """Returns the name and the content of a serialised enum."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def listed(items: Iterable[str], around: str = "{}") -> str:
    """Joins the items with commas inside `around`. Returns nothing if there are none."""
    text = ", ".join(items)
    return text and around.replace("{}", text)


class Crate:
    """The rustdoc JSON of one crate."""

    def __init__(self, file: Path) -> None:
        self.json = json.loads(file.read_text())
        if self.json["format_version"] != FORMAT_VERSION:
            sys.exit(f"rustdoc writes format {self.json['format_version']}, but {__file__} reads {FORMAT_VERSION}")

    def item(self, item_id: int) -> Json:
        return self.json["index"][str(item_id)]

    def definition(self, item_id: int) -> tuple[str, ...]:
        """Returns the kind and the path of an item's definition, which may be in another crate."""
        summary = self.json["paths"][str(item_id)]
        return (summary["kind"], *summary["path"])

    def path(self, path: Json) -> str:
        """Names a type or trait by its crate and name, so that it can move between private modules."""
        _, crate, *_, name = self.definition(path["id"])
        return f"{crate}::{name}{self.arguments(path['args'])}"

    def arguments(self, arguments: Json) -> str:
        match variant(arguments) if arguments else None:
            case None:
                return ""
            case "angle_bracketed", inner:
                bindings = (f"{one['name']} = {self.show(one['binding'])}" for one in inner["constraints"])
                return listed([*map(self.show, inner["args"]), *bindings], "<{}>")
            case "parenthesized", inner:
                return f"({listed(map(self.show, inner['inputs']))}) -> {self.show(inner['output'])}"
        raise ValueError(arguments)

    def show(self, value: Json) -> str:
        """Renders a type, a bound, a generic argument or a predicate."""
        if value is None:
            return "()"
        if isinstance(value, list):
            return " + ".join(sorted(map(self.show, value)))
        match variant(value):
            case "resolved_path", path:
                return self.path(path)
            case "generic" | "primitive" | "lifetime" | "outlives", name:
                return str(name)
            case "type" | "equality" | "constraint", inner:
                return self.show(inner)
            case "const" | "constant", constant:
                return str(constant["expr"])
            case "tuple", types:
                return f"({listed(map(self.show, types))})"
            case "slice", element:
                return f"[{self.show(element)}]"
            case "array", array:
                return f"[{self.show(array['type'])}; {array['len']}]"
            case "borrowed_ref", reference:
                lifetime = f"{reference['lifetime']} " if reference["lifetime"] else ""
                return f"&{lifetime}{'mut ' * reference['is_mutable']}{self.show(reference['type'])}"
            case "impl_trait", bounds:
                return f"impl {self.show(bounds)}"
            case "dyn_trait", dynamic:
                traits = sorted(self.path(one["trait"]) for one in dynamic["traits"])
                return f"dyn {' + '.join(filter(None, [*traits, dynamic['lifetime']]))}"
            case "trait_bound", bound:
                return ("?" if bound["modifier"] == "maybe" else "") + self.path(bound["trait"])
            case "use", captures:
                return f"use<{listed(variant(capture)[1] for capture in captures)}>"
            case "qualified_path", path:
                return f"{self.show(path['self_type'])}::{path['name']}{self.arguments(path['args'])}"
            case "function_pointer", pointer:
                return f"fn{self.signature(pointer['sig'])}"
            case "bound_predicate", predicate:
                return f"{self.show(predicate['type'])}: {self.show(predicate['bounds'])}"
        raise ValueError(value)

    def signature(self, signature: Json) -> str:
        inputs = (("self: " if name == "self" else "") + self.show(kind) for name, kind in signature["inputs"])
        return f"({listed(inputs)}) -> {self.show(signature['output'])}"

    def generics(self, generics: Json) -> str:
        """Renders the parameters and all their bounds, wherever those are written."""
        names, bounds = [], [self.show(predicate) for predicate in generics["where_predicates"]]
        for parameter in generics["params"]:
            kind, inner = variant(parameter["kind"])
            if not inner.get("is_synthetic"):
                default = f" = {self.show(inner['default'])}" if kind == "type" and inner["default"] else ""
                names.append(parameter["name"] + default)
                if inner.get("bounds"):
                    bounds.append(f"{parameter['name']}: {self.show(inner['bounds'])}")
        return listed(names, "<{}>") + listed(sorted(bounds), " where {};")

    def statements(self, path: str, item: Json) -> Iterator[str]:
        """Describes an item other than a module."""
        kind, inner = variant(item["inner"])
        is_exhaustive = "non_exhaustive" not in item["attrs"]
        match kind:
            case "function":
                prefix = "async " * inner["header"]["is_async"] + "unsafe " * inner["header"]["is_unsafe"]
                yield f"{path} is {prefix}fn{self.generics(inner['generics'])}{self.signature(inner['sig'])}"
                if inner["header"]["is_const"]:
                    yield f"{path} is const"
            case "constant" | "assoc_const" | "static" | "type_alias" | "assoc_type":
                yield f"{path} is {kind} {self.show(inner['type'])}{self.show(inner.get('bounds', []))}"
            case "macro":
                yield f"{path} is a macro"
            case "struct":
                yield f"{path} is struct{self.generics(inner['generics'])}"
                yield from self.fields(path, inner["kind"], is_exhaustive)
                yield from self.implementations(path, inner["impls"])
            case "enum":
                yield f"{path} is enum{self.generics(inner['generics'])}"
                variants = [self.item(one) for one in inner["variants"]]
                if is_exhaustive and not inner["has_stripped_variants"]:
                    yield f"{path} has exactly the variants {listed(sorted(one['name'] for one in variants))}"
                yield from self.members(path, variants)
                yield from self.implementations(path, inner["impls"])
            case "variant":
                yield f"{path} is a variant"
                yield from self.fields(path, inner["kind"], is_exhaustive)
            case "trait":
                yield f"{path} is trait{self.generics(inner['generics'])}: {self.show(inner['bounds'])}"
                members = [self.item(one) for one in inner["items"]]
                required = (one["name"] for one in members if not has_default(one))
                yield f"{path} requires exactly {listed(sorted(required))}"
                if inner["is_dyn_compatible"]:
                    yield f"{path} is dyn compatible"
                yield from self.members(path, members)
                yield from self.implementations(path, inner["implementations"])
            case _:
                raise ValueError(f"{path} is a {kind}")

    def members(self, path: str, members: Iterable[Json]) -> Iterator[str]:
        for member in members:
            yield from self.statements(f"{path}::{member['name']}", member)

    def fields(self, path: str, shape: Json, is_exhaustive: bool) -> Iterator[str]:
        """Without private fields, programs can write a literal or a pattern that lists all of them."""
        _, inner = variant(shape)
        ids = [*inner["fields"], *[None] * inner["has_stripped_fields"]] if isinstance(inner, dict) else inner or []
        fields = [self.item(one) for one in ids if one is not None]
        for field in fields:
            yield f"{path}.{field['name']} is {self.show(field['inner']['struct_field'])}"
        if is_exhaustive and None not in ids:
            names = listed(sorted(field["name"] for field in fields))
            yield f"{path} has no fields" if inner is None else f"{path} has exactly the fields {names}"

    def implementations(self, path: str, ids: list[int]) -> Iterator[str]:
        for block in (self.item(one)["inner"]["impl"] for one in ids):
            members = [self.item(one) for one in block["items"]] if not block["blanket_impl"] else []
            if not block["trait"]:
                yield from self.members(path + self.generics(block["generics"]), members)
            elif not block["blanket_impl"] and not block["is_negative"]:
                trait = self.path(block["trait"])
                if trait not in UNSTABLE_TRAITS:
                    head = f"{path} has impl{self.generics(block['generics'])} {trait} for {self.show(block['for'])}"
                    yield head
                    yield from self.members(head, (one for one in members if "assoc_type" in one["inner"]))


def has_default(member: Json) -> bool:
    kind, inner = variant(member["inner"])
    return bool(inner[{"function": "has_body", "assoc_const": "value", "assoc_type": "type"}[kind]])


class Api:
    """The crates of one version, which may re-export each other's items."""

    def __init__(self, directory: Path) -> None:
        self.crates = {file.stem: Crate(file) for file in directory.glob("*.json")}
        self.definitions = {
            crate.definition(item["id"]): (crate, item)
            for crate in self.crates.values()
            for item in crate.json["index"].values()
            if item["crate_id"] == 0 and str(item["id"]) in crate.json["paths"]
        }

    def statements(self) -> set[str]:
        roots = ((name, crate, crate.item(crate.json["root"])) for name, crate in self.crates.items())
        return {statement for root in roots for statement in self.exports(*root)}

    def exports(self, path: str, crate: Crate, item: Json) -> Iterator[str]:
        """Describes an item under a path at which it is exported."""
        if "module" not in item["inner"]:
            yield from crate.statements(path, item)
            return
        yield f"{path} is a module"
        for child in map(crate.item, item["inner"]["module"]["items"]):
            if "use" in child["inner"]:
                yield from self.reexports(path, crate, child["inner"]["use"])
            else:
                yield from self.exports(f"{path}::{child['name']}", crate, child)

    def reexports(self, module: str, crate: Crate, use: Json) -> Iterator[str]:
        path = module if use["is_glob"] else f"{module}::{use['name']}"
        if str(use["id"]) in crate.json["index"]:
            yield from self.exports(path, crate, crate.item(use["id"]))
            return
        definition = crate.definition(use["id"])
        if definition in self.definitions and (len(definition) > 2 or use["is_glob"]):
            yield from self.exports(path, *self.definitions[definition])
        else:  # A third-party item, or a whole crate that is described under its own name.
            yield f"{path} is {'::'.join(definition[1:])}"


def main() -> None:
    released, current = (Api(Path(directory)).statements() for directory in sys.argv[1:])
    if not released:
        sys.exit(f"{sys.argv[1]} has no rustdoc JSON")
    for statement in sorted(released - current):
        print(f"broken: {statement}")
    print(f"{len(released & current)} of {len(released)} statements about the released API hold")
    sys.exit(not released <= current)


if __name__ == "__main__":
    main()
