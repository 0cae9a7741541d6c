"""Prints a Rust program that uses the whole interface of the library `quorate`.

The input is a directory with rustdoc's JSON output for every crate of the workspace. `scripts/interface` creates it.
"""

import json
import re
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

Json = Any

# rustdoc names an item of another crate by the module that defines it, which is often private.
PUBLIC_PATHS = [
    (r"^(core|alloc)::", "std::"),
    (r"^std::(\w+)::(\w+::)+", r"std::\1::"),
    (r"^serde_core::", "serde::"),
    (r"^(bytes|etcd_client|indicatif|jiff|parking_lot|prost|rustls|schemars|serde_json|tonic)::(\w+::)+", r"\1::"),
    (r"^(clap_complete|hyper_rustls)::(\w+::)+", r"\1::"),
    (r"^bytes::", "prost::bytes::"),
    (r"^prost::(DecodeContext|WireType)$", r"prost::encoding::\1"),
    (r"^bollard_stubs::", "bollard::"),
    (r"^clap_builder::(\w+::)*", "clap::"),
    (r"^futures_core::", "futures::"),
    (r"^(hyper_util::client::legacy::connect)::http::", r"\1::"),
    (r"^k8s_openapi::(_resource::|v1_\d+::((\w+::)+)\w+::)", r"k8s_openapi::\2"),
    (r"^kube_client::(api|client|config|error)::(?=(Client|Config|Error)$)", "kube::"),
    (r"^kube_client::config::incluster_config::", "kube::config::InCluster"),
    (r"^kube_client::config::(\w+::)*", "kube::config::"),
    (r"^kube_core::", "kube::core::"),
    (r"^kube::core::resource::", "kube::"),
    (r"^rustls_pki_types::\w+::", "rustls::pki_types::"),
    (r"^tokio::(sync::(mpsc|oneshot|watch)|\w+)::(\w+::)*", r"tokio::\1::"),
]
# Programs cannot name these traits on stable Rust.
UNSTABLE_TRAITS = {"Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"}
KEYWORDS = {"type", "match", "move", "ref", "loop", "gen"}


class Unnameable(Exception):
    """A type is public in a private module, so a program cannot write it down."""


@dataclass(frozen=True)
class Item:
    """One entry of a crate's documentation."""

    crate: str
    id: int


class Library:
    """The documentation of all crates, and the public paths of each item."""

    def __init__(self, directory: Path) -> None:
        self.crates = {file.stem: json.loads(file.read_text()) for file in sorted(directory.glob("quorate*.json"))}
        self.definitions = {
            (tuple(summary["path"]), summary["kind"]): Item(name, int(number))
            for name, crate in self.crates.items()
            for number, summary in crate["paths"].items()
            if summary["crate_id"] == 0
        }
        self.exports = sorted(self.walk(self.root("quorate"), "quorate"), key=lambda export: export[0])
        self.paths: dict[Item, str] = {}
        for path, item in sorted(self.exports, key=lambda export: export[0].count("::")):
            if item:
                self.paths.setdefault(item, path)

    def root(self, crate: str) -> Item:
        return Item(crate, self.crates[crate]["root"])

    def get(self, crate: str, number: int) -> Json:
        return self.crates[crate]["index"][str(number)]

    def resolve(self, crate: str, number: int) -> Item | None:
        """Returns the definition of an item, or None if it is outside the workspace."""
        if str(number) in self.crates[crate]["index"] and self.get(crate, number)["crate_id"] == 0:
            return Item(crate, number)
        summary = self.crates[crate]["paths"].get(str(number))
        return summary and self.definitions.get((tuple(summary["path"]), summary["kind"]))

    def walk(self, module: Item, prefix: str) -> Iterator[tuple[str, Item | None]]:
        for number in self.get(module.crate, module.id)["inner"]["module"]["items"]:
            entry = self.get(module.crate, number)
            name, item = entry["name"], self.resolve(module.crate, number)
            if use := entry["inner"].get("use"):
                name, item = use["name"], self.resolve(module.crate, use["id"])
                if use["is_glob"] and item:
                    yield from self.walk(item, prefix)
                    continue
            yield f"{prefix}::{name}", item
            if item and "module" in self.get(item.crate, item.id)["inner"]:
                yield from self.walk(item, f"{prefix}::{name}")


class Syntax:
    """Writes the types of one crate as Rust. `this` replaces `Self`."""

    def __init__(self, library: Library, crate: str, this: str = "Self") -> None:
        self.library, self.crate, self.this = library, crate, this

    def path(self, path: Json) -> str:
        if item := self.library.resolve(self.crate, path["id"]):
            if item not in self.library.paths:
                raise Unnameable
            name = self.library.paths[item]
        else:
            name = "::".join(self.library.crates[self.crate]["paths"][str(path["id"])]["path"])
            for pattern, replacement in PUBLIC_PATHS:
                name = re.sub(pattern, replacement, name)
        return name + self.arguments(path["args"])

    def arguments(self, arguments: Json) -> str:
        if not arguments:
            return ""
        if call := arguments.get("parenthesized"):
            return f"({', '.join(map(self.type, call['inputs']))}){self.output(call['output'])}"
        angle = arguments["angle_bracketed"]
        parts = [
            self.type(one["type"]) if "type" in one else one.get("lifetime") or one["const"]["expr"] for one in angle["args"]
        ]
        for one in angle["constraints"]:
            equal = one["binding"].get("equality")
            value = f" = {self.type(equal['type'])}" if equal else f": {self.bounds(one['binding']['constraint'])}"
            parts.append(one["name"] + value)
        return f"<{', '.join(parts)}>" if parts else ""

    def output(self, output: Json) -> str:
        return f" -> {self.type(output)}" if output else ""

    def bounds(self, bounds: Json) -> str:
        parts = []
        for bound in bounds:
            if trait := bound.get("trait_bound"):
                binder = f"for{self.parameters(trait['generic_params'])} " if trait["generic_params"] else ""
                parts.append(binder + "?" * (trait["modifier"] == "maybe") + self.path(trait["trait"]))
            elif "outlives" in bound:
                parts.append(bound["outlives"])
        return " + ".join(parts)

    def type(self, node: Json) -> str:
        [(kind, value)] = node.items()
        match kind:
            case "resolved_path":
                return self.path(value)
            case "generic":
                return self.this if value == "Self" else str(value)
            case "primitive":
                return "!" if value == "never" else str(value)
            case "tuple":
                return f"({''.join(self.type(one) + ', ' for one in value)})"
            case "slice":
                return f"[{self.type(value)}]"
            case "array":
                return f"[{self.type(value['type'])}; {value['len']}]"
            case "borrowed_ref":
                target = self.type(value["type"])
                is_sum = " + " in target and target.startswith(("impl ", "dyn "))
                return f"&{value['lifetime'] or ''} {'mut ' * value['is_mutable']}{f'({target})' if is_sum else target}"
            case "impl_trait":
                return f"impl {self.bounds(value)}"
            case "dyn_trait":
                traits = [self.path(one["trait"]) for one in value["traits"]]
                return f"dyn {' + '.join(filter(None, [*traits, value['lifetime']]))}"
            case "function_pointer":
                return (
                    f"fn({', '.join(self.type(one) for _, one in value['sig']['inputs'])}){self.output(value['sig']['output'])}"
                )
            case "qualified_path":
                owner = self.type(value["self_type"])
                return (
                    f"<{owner} as {self.path(value['trait'])}>::{value['name']}"
                    if value["trait"]["path"]
                    else f"{owner}::{value['name']}"
                )
        raise ValueError(f"unsupported type: {kind}")

    def parameters(self, parameters: Json) -> str:
        parts = []
        for one in sorted(parameters, key=lambda one: "lifetime" not in one["kind"]):
            if constant := one["kind"].get("const"):
                parts.append(f"const {one['name']}: {self.type(constant['type'])}")
            elif "lifetime" in one["kind"]:
                parts.append(one["name"])
            elif not one["kind"]["type"]["is_synthetic"]:
                parts.append(f"{one['name']}: {self.bounds(one['kind']['type']['bounds'])}")
        return f"<{', '.join(parts)}>" if parts else ""

    def header(self, name: str, generics: list[Json], inputs: list[str], output: str) -> str:
        """Returns the head of a function with the parameters and bounds of all `generics`."""
        clauses = []
        for one in (one for part in generics for one in part["where_predicates"]):
            if bound := one.get("bound_predicate"):
                clauses.append(f"{self.type(bound['type'])}: {self.bounds(bound['bounds'])}")
            else:
                clauses.append(f"{one['lifetime_predicate']['lifetime']}: {' + '.join(one['lifetime_predicate']['outlives'])}")
        parameters = self.parameters([one for part in generics for one in part["params"]])
        return f"fn {name}{parameters}({', '.join(inputs)}){output}{' where ' * bool(clauses)}{', '.join(clauses)}"


class Program:
    """Writes one function or impl block for each promise that an item makes."""

    def __init__(self, library: Library, item: Item) -> None:
        self.library, self.crate, self.path = library, item.crate, library.paths[item]
        [(self.kind, self.inner)] = self.get(item.id)["inner"].items()
        self.is_exhaustive = "non_exhaustive" not in self.get(item.id)["attrs"]
        self.syntax = Syntax(library, item.crate)

    def get(self, number: int) -> Json:
        return self.library.get(self.crate, number)

    def checks(self) -> Iterator[str]:
        match self.kind:
            case "function":
                yield self.call(self.syntax, self.path, self.inner, [])
            case "constant" | "static":
                yield f"fn f() {{ let _: &{self.type_or_blank(self.inner['type'])} = &{self.path}; }}"
            case "type_alias":
                yield self.on_value(f"let _: &{self.type_or_blank(self.inner['type'])} = value;")
            case "trait":
                yield from self.implementations()
            case "struct" | "enum":
                yield self.structure() if self.kind == "struct" else self.variants()
                for number in self.inner["impls"]:
                    yield from self.block(self.get(number)["inner"]["impl"])

    def type_or_blank(self, node: Json) -> str:
        try:
            return self.syntax.type(node)
        except Unnameable:
            return "_"

    def on_value(self, body: str) -> str:
        generics = self.inner["generics"]
        this = f"{self.path}<{', '.join(one['name'] for one in generics['params'])}>".removesuffix("<>")
        return f"{self.syntax.header('f', [generics], [f'value: &{this}'], '')} {{ {body.replace('Self', this)} }}"

    def fields(self, kind: Json, is_exhaustive: bool) -> tuple[str, str]:
        """Returns a pattern that binds each public field, and statements that check their types."""
        if kind in ("unit", "plain"):
            return "", ""
        named = kind.get("plain") or kind.get("struct")
        numbers = named["fields"] if named else kind["tuple"]
        fields = [self.get(number) for number in numbers if number is not None]
        is_whole = is_exhaustive and None not in numbers and not (named and named["has_stripped_fields"])
        names = [f"{'r#' * (field['name'] in KEYWORDS)}{field['name']}: f{n}" for n, field in enumerate(fields)]
        types = [f"let _: &{self.type_or_blank(field['inner']['struct_field'])} = f{n};" for n, field in enumerate(fields)]
        # The compiler accepts a pattern without `..` exactly when it accepts a literal with the same fields.
        return f" {{ {', '.join(names + ['..'] * (not is_whole))} }}", " ".join(types)

    def structure(self) -> str:
        pattern, types = self.fields(self.inner["kind"], self.is_exhaustive)
        return self.on_value(f"let {self.path}{pattern} = value; {types}")

    def variants(self) -> str:
        arms = []
        for variant in map(self.get, self.inner["variants"]):
            pattern, types = self.fields(variant["inner"]["variant"]["kind"], "non_exhaustive" not in variant["attrs"])
            arms.append(f"{self.path}::{variant['name']}{pattern} => {{ {types} }}")
        return self.on_value(f"match value {{ {' '.join(arms)} {'_ => {}' * (not self.is_exhaustive)} }}")

    def block(self, block: Json) -> Iterator[str]:
        if block["blanket_impl"] or block["is_negative"]:
            return
        try:
            this = self.syntax.type(block["for"])
            syntax = Syntax(self.library, self.crate, this)
            if trait := block["trait"]:
                if trait["path"].split("::")[-1] not in UNSTABLE_TRAITS and not block["generics"]["params"]:
                    bound = f"{this}: {syntax.path(trait)}".replace("'_", "'static").replace("& ", "&'static ")
                    yield f"fn f() where {bound} {{}}"
                return
        except Unnameable:
            return
        for member in map(self.get, block["items"]):
            name = f"<{this}>::{member['name']}"
            if function := member["inner"].get("function"):
                yield self.call(syntax, name, function, [block["generics"]])
            else:
                yield f"fn f() {{ let _: {syntax.type(member['inner']['assoc_const']['type'])} = {name}; }}"

    def call(self, syntax: Syntax, name: str, function: Json, outer: list[Json]) -> str:
        """Returns a function that passes arguments of the released types, and expects the released result."""
        signature, header = function["sig"], function["header"]
        try:
            result = syntax.type(signature["output"]) if signature["output"] else "()"
        except Unnameable:
            result = "_"
        # A variable cannot have an `impl` type, but a result can.
        is_opaque = "impl " in result
        try:
            inputs = [f"a{n}: {syntax.type(one)}" for n, (_, one) in enumerate(signature["inputs"])]
            head = syntax.header("f", [*outer, function["generics"]], inputs, f" -> {result}" * is_opaque)
        except Unnameable:
            return f"fn f() {{ let _ = {name}; }}"
        types = [one for one in function["generics"]["params"] if "type" in one["kind"]]
        named = ", ".join(one["name"] for one in types if not one["kind"]["type"]["is_synthetic"])
        arguments = ", ".join(f"a{n}" for n in range(len(inputs)))
        call = f"{name}::<{named}>({arguments}){'.await' * header['is_async']}".replace("::<>", "")
        body = call if is_opaque else f"let _: {result} = {call};"
        return f"{'const ' * header['is_const']}{'async ' * header['is_async']}{head} {{ {body} }}"

    def implementations(self) -> Iterator[str]:
        """Yields an implementation of a trait with only the required members, and one with all members."""
        if any("generic" in self.get(number)["inner"]["impl"]["for"] for number in self.inner["implementations"]):
            # A blanket implementation leaves no room for another.
            return
        # The implementing type is generic, so that the supertraits and the associated types can be assumed.
        clauses, parameters = [f"Self: {self.syntax.bounds(self.inner['bounds'])}"], ["This"]
        members: list[tuple[bool, str]] = []
        for member in map(self.get, self.inner["items"]):
            name = member["name"]
            if function := member["inner"].get("function"):
                members.append((function["has_body"], self.method(name, function)))
            elif constant := member["inner"].get("assoc_const"):
                members.append((bool(constant["value"]), f"const {name}: {self.syntax.type(constant['type'])} = any();"))
            else:
                parameters.append(f"The{name}")
                clauses.append(f"The{name}: {self.syntax.bounds(member['inner']['assoc_type']['bounds'])}")
                members.append((False, f"type {name} = The{name};"))
        own, generics = ", ".join(parameters), self.inner["generics"]["params"]
        declared = ", ".join(filter(None, [self.syntax.parameters(generics)[1:-1], own]))
        trait = f"{self.path}<{', '.join(one['name'] for one in generics)}>".removesuffix("<>")
        for has_provided in (False, True):
            body = " ".join(text for is_provided, text in members if has_provided or not is_provided)
            yield f"struct A<{own}>({own}); impl<{declared}> {trait} for A<{own}> where {', '.join(clauses)} {{ {body} }}"

    def method(self, name: str, function: Json) -> str:
        signature = function["sig"]
        inputs = [f"{'self' if label == 'self' else '_'}: {self.syntax.type(one)}" for label, one in signature["inputs"]]
        output = self.syntax.output(signature["output"])
        body = "std::future::pending()" if output.startswith(" -> impl std::future::Future") else "loop {}"
        head = self.syntax.header(name, [function["generics"]], inputs, output)
        return f"{'async ' * function['header']['is_async']}{head} {{ {body} }}"


def main() -> None:
    library = Library(Path(sys.argv[1]))
    for path in dict.fromkeys(path for path, _ in library.exports):
        print(f"const _: () = {{ use {path}; }};")
    for item in sorted(library.paths, key=lambda item: library.paths[item]):
        for check in Program(library, item).checks():
            print(f"const _: () = {{ {check} }};")


if __name__ == "__main__":
    main()
