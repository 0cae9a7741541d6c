"""Reads rustdoc's JSON output, and writes its types as Rust."""

import json
import re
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
# Programs cannot name these traits on stable Rust, or without a dependency that the tests lack.
SKIPPED_TRAITS = {"Freeze", "MakeWriter", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"}
KEYWORDS = {"type", "match", "move", "ref", "loop", "gen"}
LIFETIME = r"'(?!static)\w+"
# A type to pass for each kind of `impl` argument.
ARGUMENTS = [
    (r"^impl std::future::Future<Output = (.*)>$", r"std::future::Pending<\1>"),
    (r"^impl std::iter::IntoIterator<Item = (.*)>$", r"Vec<\1>"),
]


class Unnameable(Exception):
    """A type is public but not listed, so a program cannot write it down."""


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

    def blocks(self, item: Item) -> list[Json]:
        """Returns the impl blocks that are specific to a type."""
        [inner] = self.get(item.crate, item.id)["inner"].values()
        blocks = (self.get(item.crate, number)["inner"]["impl"] for number in inner.get("impls", []))
        return [block for block in blocks if not block["blanket_impl"] and not block["is_negative"]]

    def members(self, item: Item) -> list[tuple[Json, Json]]:
        """Returns the public methods and associated constants of a type, each with the type `Self`."""
        blocks = (block for block in self.blocks(item) if not block["trait"])
        return [(self.get(item.crate, number), block["for"]) for block in blocks for number in block["items"]]

    def fields(self, crate: str, kind: Json) -> list[Json]:
        """Returns the public fields of a struct or variant."""
        if kind in ("unit", "plain"):
            return []
        named = kind.get("plain") or kind.get("struct")
        return [self.get(crate, number) for number in (named["fields"] if named else kind["tuple"]) if number is not None]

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


def identifier(field: Json) -> str:
    return f"{'r#' * (field['name'] in KEYWORDS)}{field['name']}"


def static(text: str) -> str:
    return re.sub(LIFETIME, "'static", text).replace("& ", "&'static ")


class Syntax:
    """Writes the types of one crate as Rust. `this` replaces `Self`."""

    def __init__(self, library: Library, crate: str, this: str = "Self") -> None:
        self.library, self.crate, self.this = library, crate, this

    def path(self, path: Json) -> str:
        if item := self.library.resolve(self.crate, path["id"]):
            if item not in self.library.paths:
                return self.unlisted(item, path)
            name = self.library.paths[item]
        else:
            name = "::".join(self.library.crates[self.crate]["paths"][str(path["id"])]["path"])
            for pattern, replacement in PUBLIC_PATHS:
                name = re.sub(pattern, replacement, name)
        return name + self.arguments(path["args"])

    def unlisted(self, item: Item, path: Json) -> str:
        raise Unnameable

    def implemented(self, block: Json) -> str | None:
        """Returns the trait of an impl block as a bound, or None if it is skipped or depends on a type parameter."""
        is_generic = any("lifetime" not in one["kind"] for one in block["generics"]["params"])
        if is_generic or block["trait"]["path"].split("::")[-1] in SKIPPED_TRAITS:
            return None
        return static(self.path(block["trait"]))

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


class Inferred(Syntax):
    """Writes the unlisted types as the type parameters U0, U1 and so on, for the compiler to infer."""

    def __init__(self, library: Library, crate: str, owner: Json, is_argument: bool) -> None:
        super().__init__(library, crate)
        self.owner, self.is_argument = owner, is_argument
        self.found: list[Item] = []

    def unlisted(self, item: Item, path: Json) -> str:
        self.found.append(item)
        return f"U{len(self.found) - 1}"

    def type(self, node: Json) -> str:
        text = re.sub(LIFETIME, "'_", super().type(self.owner if node == {"generic": "Self"} else node))
        for pattern, replacement in ARGUMENTS if self.is_argument else []:
            text = re.sub(pattern, replacement, text)
        return text
