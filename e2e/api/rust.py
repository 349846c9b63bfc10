"""Fails if a program for the released Rust client crates may not compile with those of the current directory.

Their rustdoc JSON is reduced to statements, such as a function's signature, an implemented trait or the complete list of
an enum's variants. The comparison is conservative: it also rejects a signature that only became more general.
"""

import sys
from collections.abc import Collection, Iterable, Iterator

import snapshot
from rustdoc import Build, Json

# The kind and the path of an item's definition.
Definition = tuple[str, ...]

PACKAGES = ["tim-app", "tim-client"]
FORMAT_VERSION = 57
STANDARD_CRATES = {"alloc", "core", "std"}
# Stable Rust cannot name these auto traits.
UNSTABLE_TRAITS = {"Freeze", "UnsafeUnpin"}


def variant(value: Json) -> tuple[str, Json]:
    """Returns the name and the content of a serialised enum."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def listed(items: Iterable[str], around: str = "{}") -> str:
    """Joins the items with commas inside `around`. Returns nothing if there are none."""
    text = ", ".join(items)
    return text and around.replace("{}", text)


class Crate:
    """The rustdoc JSON of one crate. `names` has the public path of each item of all crates."""

    def __init__(self, document: Json, names: dict[Definition, str]) -> None:
        self.json, self.names = document, names
        if self.json["format_version"] != FORMAT_VERSION:
            sys.exit(f"rustdoc writes format {self.json['format_version']}, but {__file__} reads {FORMAT_VERSION}")

    def item(self, item_id: int) -> Json:
        return self.json["index"][str(item_id)]

    def definition(self, item_id: int) -> Definition:
        """The definition may be in another crate. rustdoc omits that of a hidden item."""
        summary = self.json["paths"].get(str(item_id), {"kind": "", "path": ["hidden", "item"]})
        return (summary["kind"], *summary["path"])

    def path(self, path: Json) -> str:
        """Names a type or trait by a public path, so that it can move between private modules."""
        definition = self.definition(path["id"])
        kind, crate, *modules, name = definition
        if definition in self.names:
            name = self.names[definition]
        elif crate.replace("_", "-") in PACKAGES:
            name = f"private {name}"
        elif crate not in STANDARD_CRATES:
            name = f"{crate}::{name}"
        elif name == "Error" or kind == "type_alias":
            name = f"{modules[0]}::{name}"
        return name + self.arguments(path["args"])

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
            case "lifetime_predicate", predicate:
                return f"{predicate['lifetime']}: {' + '.join(sorted(predicate['outlives']))}"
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
        """Describes an item, without the content of a module."""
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
            case "macro" | "module":
                yield f"{path} is a {kind}"
            case "struct":
                yield f"{path} is struct{self.generics(inner['generics'])}"
                yield from self.fields(path, inner["kind"], is_exhaustive, may_grow="plain" in inner["kind"])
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
                yield from self.fields(path, inner["kind"], is_exhaustive, may_grow=False)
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

    def fields(self, path: str, shape: Json, is_exhaustive: bool, *, may_grow: bool) -> Iterator[str]:
        """Without private fields, programs can write a literal. A struct's ends with `..`, which a variant's cannot."""
        _, inner = variant(shape)
        ids = [*inner["fields"], *[None] * inner["has_stripped_fields"]] if isinstance(inner, dict) else inner or []
        fields = [self.item(one) for one in ids if one is not None]
        for field in fields:
            yield f"{path}.{field['name']} is {self.show(field['inner']['struct_field'])}"
        if not is_exhaustive or None in ids:
            return
        if may_grow:
            yield f"{path} allows a literal"
        else:
            names = listed(sorted(field["name"] for field in fields))
            yield f"{path} has no fields" if inner is None else f"{path} has exactly the fields {names}"

    def implementations(self, path: str, ids: list[int]) -> Iterator[str]:
        for block in (self.item(one)["inner"]["impl"] for one in ids):
            members = [self.item(one) for one in block["items"]] if not block["blanket_impl"] else []
            generics = self.generics(block["generics"])
            if not block["trait"]:
                yield from (fact + (generics and f" in impl{generics}") for fact in self.members(path, members))
            elif not block["blanket_impl"] and not block["is_negative"]:
                trait = self.path(block["trait"])
                if trait not in UNSTABLE_TRAITS:
                    head = f"{path} impl{generics} {trait} for {self.show(block['for'])}".removesuffix(f" for {path}")
                    yield head
                    yield from self.members(head, (one for one in members if "assoc_type" in one["inner"]))


def has_default(member: Json) -> bool:
    kind, inner = variant(member["inner"])
    return bool(inner[{"function": "has_body", "assoc_const": "value", "assoc_type": "type"}[kind]])


class Api:
    """The crates, which may re-export each other's items."""

    def __init__(self, documents: Iterable[Json]) -> None:
        self.names: dict[Definition, str] = {}
        self.crates = [Crate(document, self.names) for document in documents]
        self.definitions = {
            crate.definition(item["id"]): (crate, item)
            for crate in self.crates
            for item in crate.json["index"].values()
            if item["crate_id"] == 0 and str(item["id"]) in crate.json["paths"]
        }

    def statements(self, released: Collection[str]) -> Iterator[str]:
        """Describes each item under its shortest path. Released paths come first, so that a new one renames nothing."""
        roots = ((crate, crate.item(crate.json["root"])) for crate in self.crates)
        exports = [export for crate, root in roots for export in self.exports(root["name"], crate, root)]
        for path, definition in sorted(exports, key=lambda it: (it[0] not in released, len(it[0]), it[0])):
            self.names.setdefault(definition, path)
        for path, definition in exports:
            if definition not in self.definitions:
                yield f"{path} is {definition[1]}::{definition[-1]}"
            elif self.names[definition] != path:
                yield f"{path} is {self.names[definition]}"
            else:
                crate, item = self.definitions[definition]
                yield from crate.statements(path, item)

    def exports(self, path: str, crate: Crate, item: Json) -> Iterator[tuple[str, Definition]]:
        """Lists an item and, for a module, all public paths in it."""
        yield path, crate.definition(item["id"])
        if "module" in item["inner"]:
            yield from self.children(path, crate, item)

    def children(self, path: str, crate: Crate, module: Json) -> Iterator[tuple[str, Definition]]:
        for child in map(crate.item, module["inner"]["module"]["items"]):
            if "use" in child["inner"]:
                yield from self.reexports(path, crate, child["inner"]["use"])
            else:
                yield from self.exports(f"{path}::{child['name']}", crate, child)

    def reexports(self, module: str, crate: Crate, use: Json) -> Iterator[tuple[str, Definition]]:
        path, definition = f"{module}::{use['name']}", crate.definition(use["id"])
        is_local = str(use["id"]) in crate.json["index"]
        found = (crate, crate.item(use["id"])) if is_local else self.definitions.get(definition)
        if found and use["is_glob"]:
            yield from self.children(module, *found)
        elif found and len(definition) > 2:
            yield from self.exports(path, *found)
        else:  # Another crate's item, or a whole crate.
            yield path, definition


def main() -> None:
    arguments = snapshot.parse_arguments(__doc__, "the directory with the built libraries")
    api = Api(map(Build(arguments.directory).document, PACKAGES))
    if arguments.write:
        snapshot.write(arguments.snapshot, set(api.statements(released=())))
    else:
        snapshot.check(arguments.snapshot, set(api.statements(snapshot.by_path(snapshot.read(arguments.snapshot)))))


if __name__ == "__main__":
    main()
