//! A `pub` method of a listed type is part of the interface, although `src/library/` does not name it.
//!
//! The check follows the `use` declarations from each listed path to its definition, so it tells a released copy from
//! the working type of the same name. It does not see inside macros.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use syn::{Attribute, ImplItem, Item, Type, UseTree, Visibility};

/// The declarations of the workspace, without its tests.
#[derive(Default)]
struct Declarations {
    modules: BTreeSet<String>,
    /// The target of each import and type alias, relative to its module.
    aliases: BTreeMap<String, String>,
    /// The module, the type as it is written there, and the name of each public method and associated constant.
    members: Vec<(String, String, String)>,
}

impl Declarations {
    fn of_workspace() -> Self {
        let (mut all, root) = (Self::default(), Path::new(env!("CARGO_MANIFEST_DIR")));
        let crates = fs::read_dir(root.join("crates"))
            .unwrap()
            .map(Result::unwrap)
            .filter(|entry| entry.path().is_dir());
        let crates =
            crates.map(|entry| (entry.file_name().to_string_lossy().replace('-', "_"), entry.path()));
        for (name, dir) in crates.chain([("quorate".into(), root.into())]) {
            all.add(&name, &dir.join("src"), items_in(&dir.join("src/lib.rs")));
        }
        all
    }

    /// Adds a module whose submodules are in `dir`.
    fn add(&mut self, module: &str, dir: &Path, items: Vec<Item>) {
        self.modules.insert(module.into());
        for item in items {
            match item {
                Item::Mod(child) if !is_test(&child.attrs) => {
                    let dir = dir.join(child.ident.to_string());
                    let items = match child.content {
                        Some((_, items)) => items,
                        None if dir.join("mod.rs").exists() => items_in(&dir.join("mod.rs")),
                        None => items_in(&dir.with_extension("rs")),
                    };
                    self.add(&format!("{module}::{}", child.ident), &dir, items);
                }
                Item::Use(import) => self.import(module, "self", &import.tree),
                Item::Type(alias) => {
                    self.aliases
                        .extend(path(&alias.ty).map(|to| (format!("{module}::{}", alias.ident), to)));
                }
                Item::Impl(block) if !is_test(&block.attrs) => {
                    let Some(owner) = path(&block.self_ty) else {
                        continue;
                    };
                    let names = block.items.iter().filter_map(public_name);
                    self.members.extend(names.map(|name| (module.into(), owner.clone(), name)));
                }
                _ => {}
            }
        }
    }

    fn import(&mut self, module: &str, prefix: &str, tree: &UseTree) {
        let (name, target) = match tree {
            UseTree::Path(path) => {
                return self.import(module, &format!("{prefix}::{}", path.ident), &path.tree);
            }
            UseTree::Group(group) => {
                return group.items.iter().for_each(|tree| self.import(module, prefix, tree));
            }
            UseTree::Glob(_) => return,
            UseTree::Name(one) if one.ident == "self" => {
                (prefix.rsplit("::").next().unwrap().into(), &one.ident)
            }
            UseTree::Name(one) => (one.ident.to_string(), &one.ident),
            UseTree::Rename(one) => (one.rename.to_string(), &one.ident),
        };
        self.aliases.insert(format!("{module}::{name}"), format!("{prefix}::{target}"));
    }

    /// Returns the path of the definition that `path` names in `module`.
    fn resolve(&self, module: &str, path: &str) -> String {
        path.split("::").fold(module.to_owned(), |scope, name| {
            let inside = format!("{scope}::{name}");
            match name {
                "self" => scope,
                "super" => scope.rsplit_once("::").unwrap().0.into(),
                "crate" => scope.split("::").next().unwrap().into(),
                _ if self.modules.contains(&inside) => inside,
                _ if self.modules.contains(name) => name.into(),
                _ => self.aliases.get(&inside).map_or(inside, |target| self.resolve(&scope, target)),
            }
        })
    }

    /// Returns the public members that a list in the format of `methods.txt` lacks.
    fn beyond(&self, list: &str) -> Vec<String> {
        let lines = list
            .lines()
            .filter(|line| !line.starts_with('#'))
            .map(|line| Vec::from_iter(line.split(' ')));
        let listed = BTreeMap::from_iter(lines.map(|words| (self.resolve("quorate", words[0]), words)));
        let added = self.members.iter().filter_map(|(module, owner, name)| {
            let (path, known) = listed.get(&self.resolve(module, owner))?.split_first()?;
            (!known.contains(&name.as_str())).then(|| format!("{path}::{name} in {module}"))
        });
        added.collect()
    }
}

fn items_in(file: &Path) -> Vec<Item> {
    syn::parse_file(&fs::read_to_string(file).unwrap()).unwrap().items
}

fn is_test(attributes: &[Attribute]) -> bool {
    let mut lists = attributes.iter().filter_map(|attribute| attribute.meta.require_list().ok());
    lists.any(|list| list.path.is_ident("cfg") && list.tokens.to_string() == "test")
}

fn path(of: &Type) -> Option<String> {
    let Type::Path(named) = of else {
        return None;
    };
    Some(Vec::from_iter(named.path.segments.iter().map(|segment| segment.ident.to_string())).join("::"))
}

fn public_name(member: &ImplItem) -> Option<String> {
    let (attributes, visibility, name) = match member {
        ImplItem::Fn(method) => (&method.attrs, &method.vis, &method.sig.ident),
        ImplItem::Const(constant) => (&constant.attrs, &constant.vis, &constant.ident),
        _ => return None,
    };
    (matches!(visibility, Visibility::Public(_)) && !is_test(attributes)).then(|| name.to_string())
}

#[test]
fn no_listed_type_gains_a_public_method() {
    let (workspace, released) = (Declarations::of_workspace(), include_str!("methods.txt"));
    let added = workspace.beyond(released);
    assert!(
        added.is_empty(),
        "other programs can call {added:#?}: use pub(crate), a free function or an unlisted trait. To extend the \
         interface on purpose, add the name to tests/interface/methods.txt"
    );
    let noticed = workspace.beyond(&released.replace(" never_ready", ""));
    assert_eq!(noticed, ["quorate::plan::EtcdVersion::never_ready in quorate_plan::version"]);
}

#[test]
fn a_working_type_can_grow_but_its_released_copy_cannot() {
    let source = "
        pub use compat::Step as Listed;
        mod working { pub struct Step; impl Step { pub fn grown() {} } }
        mod compat {
            use crate::working::{self};
            pub struct Step;
            impl Step { pub fn released() {} pub(crate) fn internal() {} }
            impl working::Step { pub fn converted() {} }
            mod more { use super::Step as Old; impl Old { pub fn accident() {} } }
        }";
    let mut declarations = Declarations::default();
    declarations.add("quorate", Path::new(""), syn::parse_file(source).unwrap().items);
    assert_eq!(
        declarations.beyond("quorate::Listed released"),
        ["quorate::Listed::accident in quorate::compat::more"]
    );
}
