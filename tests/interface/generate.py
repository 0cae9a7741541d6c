"""Writes released.rs, a program that uses the whole interface of the library `quorate`, and methods.txt.

The arguments are a directory with rustdoc's JSON output for every crate of the workspace, and the commit that it describes.
`scripts/generate/interface` creates the directory.
"""

import re
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from rustdoc import Inferred, Item, Json, Library, Syntax, Unnameable, identifier, static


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
                # The crate of a type does not know the implementations in later crates.
                for number in self.inner["implementations"]:
                    yield from self.block(self.get(number)["inner"]["impl"])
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
        fields = self.library.fields(self.crate, kind)
        is_whole = is_exhaustive and not (named["has_stripped_fields"] if named else None in kind["tuple"])
        names = [f"{identifier(field)}: f{n}" for n, field in enumerate(fields)]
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
            if block["trait"]:
                if trait := syntax.implemented(block):
                    yield f"fn f() where {static(this)}: {trait} {{}}"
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
            # `Unlisted` checks this function.
            return ""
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


class Unlisted:
    """Checks the types that a program reaches only through fields, arguments and results.

    A program cannot name such a type. It depends on the type's public fields, methods and traits, and on the type being the
    same in each place. The first place becomes a macro that yields a value of the type.
    """

    def __init__(self, library: Library) -> None:
        self.library = library
        self.values: dict[Item, str] = {}
        self.lines: list[str] = []
        self.pending = sorted(library.paths, key=lambda item: library.paths[item])
        while self.pending:
            self.visit(self.pending.pop(0))

    def visit(self, item: Item) -> None:
        library, path = self.library, self.library.paths.get(item)
        [(kind, inner)] = library.get(item.crate, item.id)["inner"].items()
        value = f"any::<{path}>()" if path else self.values[item]
        if kind == "function":
            self.call(item, f"{path}", inner, None)
        elif kind == "struct":
            for field in library.fields(item.crate, inner["kind"]):
                self.check(item, f"let r = {value}.{identifier(field)};", {"r": field["inner"]["struct_field"]})
        elif kind == "enum" and path:
            for variant in (library.get(item.crate, number) for number in inner["variants"]):
                for field in library.fields(item.crate, variant["inner"]["variant"]["kind"]):
                    pattern = f"{path}::{variant['name']} {{ {identifier(field)}: r, .. }}"
                    self.check(item, f"let {pattern} = {value} else {{ loop {{}} }};", {"r": field["inner"]["struct_field"]})
        for member, owner in library.members(item):
            function = member["inner"].get("function")
            if function and path:
                self.call(item, f"{path}::{member['name']}", function, owner)
            elif function and "self" in dict(function["sig"]["inputs"]):
                self.call(item, f"{value}.{member['name']}", function, owner)
        if not path:
            self.add(f"fn is(_: impl {' + '.join(['Sized', *self.traits(item)])}) {{}} is({value});")

    def traits(self, item: Item) -> Iterator[str]:
        for block in self.library.blocks(item):
            if block["trait"] and block["for"].get("resolved_path", {}).get("id") == item.id:
                with suppress(Unnameable):
                    if trait := Syntax(self.library, item.crate).implemented(block):
                        yield trait

    def call(self, item: Item, callee: str, function: Json, owner: Json) -> None:
        # The callee of an unlisted type includes the receiver.
        inputs = function["sig"]["inputs"][item in self.values :]
        arguments = {f"a{n}": node for n, (_, node) in enumerate(inputs)}
        call = f"let r = {callee}({', '.join(arguments)}){'.await' * function['header']['is_async']};"
        self.check(item, call, {**arguments, "r": function["sig"]["output"] or {"tuple": []}}, owner)

    def check(self, item: Item, statement: str, variables: dict[str, Json], owner: Json = None) -> None:
        """Checks the types of a statement's arguments and of its result `r`, unless `Program` can do that."""
        setup, probes = "", []
        for name, node in variables.items():
            syntax = Inferred(self.library, item.crate, owner, name != "r")
            text = syntax.type(node)
            if syntax.is_argument:
                setup += re.sub(r"\bU\d+\b", "_", f"let {name}: {text} = any(); ")
            parts = "".join(f"U{n}," for n in range(len(syntax.found)))
            probes.append((f"({{ fn parts<{parts}>(_: &({text})) -> ({parts}) {{ any() }} parts(&{name}) }})", syntax.found))
        if item not in self.values and not any(found for _, found in probes):
            return
        body = setup + statement
        for probe, found in probes:
            for n, unlisted in enumerate(found):
                self.define(unlisted, f"{setup}{statement} {probe}.{n}")
            # The elements of an array have one type.
            body += f" [{probe}, ({''.join(self.values[unlisted] + ',' for unlisted in found)})];"
        self.add(body)

    def define(self, item: Item, value: str) -> None:
        if item not in self.values:
            name = "_".join(self.library.crates[item.crate]["paths"][str(item.id)]["path"])
            self.lines.append(f"macro_rules! {name} {{ () => {{{{ {value} }}}} }}")
            self.values[item] = f"{name}!()"
            self.pending.append(item)

    def add(self, body: str) -> None:
        # The compiler checks the types in unreachable code, but not the moves.
        self.lines.append(f"const _: () = {{ async fn f() {{ return; {body} }} }};")


def main() -> None:
    library, header = Library(Path(sys.argv[1])), f"Generated by `scripts/generate/interface {sys.argv[2]}`."
    items = sorted(library.paths, key=lambda item: library.paths[item])
    checks = [f"use {path};" for path, _ in library.exports]
    checks += [check for item in items for check in Program(library, item).checks() if check]
    program = [f"const _: () = {{ {check} }};" for check in dict.fromkeys(checks)] + Unlisted(library).lines
    methods = [
        " ".join([library.paths[item], *sorted({member["name"] for member, _ in library.members(item)})])
        for item in items
        if library.blocks(item)
    ]
    Path(__file__).with_name("released.rs").write_text("\n".join([f"// {header} Do not edit.", *program, ""]))
    Path(__file__).with_name("methods.txt").write_text("\n".join([f"# {header}", *methods, ""]))


if __name__ == "__main__":
    main()
