//! Checks the node's structure where Cargo cannot: within a crate.

use crate::error_codes::sources;
use std::collections::{BTreeMap, BTreeSet};
use tim_e2e::generate::repository_root;

const STORE: &str = "node/store/src/";
const SERVICE: &str = "node/service/src/";
const ACCOUNTS: &str = "crate::accounts";
const ACCOUNTS_TOP_LAYER: usize = 3;

/// The modules whose children must not form a cycle, as (source directory, module).
const ACYCLIC: [(&str, &str); 12] = [
    ("node/src/", "crate"),
    ("node/border/src/", "crate"),
    ("node/border/src/", "crate::datacenters"),
    ("node/runtime/src/", "crate"),
    (SERVICE, "crate"),
    (SERVICE, ACCOUNTS),
    ("node/edge/src/", "crate"),
    ("node/admin/src/", "crate"),
    (STORE, "crate::system"),
    (STORE, "crate::tables"),
    (STORE, "crate::operations"),
    (STORE, "crate::maintenance"),
];

/// Layers, as (source directory, module, the only other modules that it may import).
const LAYERS: [(&str, &str, &[&str]); 7] = [
    (STORE, "crate::sql", &[]),
    (STORE, "crate::system", &["crate::sql"]),
    (STORE, "crate::tables", &["crate::sql", "crate::system"]),
    (
        STORE,
        "crate::operations",
        &["crate::sql", "crate::system", "crate::tables"],
    ),
    (
        STORE,
        "crate::maintenance",
        &[
            "crate::sql",
            "crate::system",
            "crate::tables",
            "crate::operations",
        ],
    ),
    ("node/border/src/", "crate::datacenters", &["crate::shared"]),
    ("node/border/src/", "crate::federation", &["crate::shared"]),
];

fn is_identifier(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

fn identifiers(text: &str) -> impl Iterator<Item = &str> {
    text.split(|character| !is_identifier(character))
}

fn is_within(module: &str, ancestor: &str) -> bool {
    let rest = module.strip_prefix(ancestor);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

/// Expands the path that `text` begins with, such as `a::{b, c::D}`, into `paths`. Returns the text after it.
fn expand<'a>(text: &'a str, prefix: &str, paths: &mut Vec<String>) -> &'a str {
    let rest = text.trim_start_matches(|character| is_identifier(character) || character == ':');
    let path = format!("{prefix}{}", &text[..text.len() - rest.len()]);
    let Some(mut rest) = rest.strip_prefix('{') else {
        paths.push(path.trim_end_matches("::self").to_owned());
        return rest;
    };
    while rest.starts_with(|character| character != '}') {
        rest = expand(rest.trim_start(), &path, paths);
        // Skips `as name`.
        rest = rest.trim_start_matches(|character| character != ',' && character != '}');
        rest = rest.trim_start_matches(',').trim_start();
    }
    rest.strip_prefix('}').unwrap_or(rest)
}

/// One file, without its comments and unit tests.
#[derive(Default)]
struct Module {
    /// The paths of its `use` declarations.
    uses: Vec<String>,
    /// Everything except `use` and `mod` declarations.
    code: String,
}

impl Module {
    fn parse(text: &str) -> Self {
        let text = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        let mut module = Self::default();
        let lines = text.lines().filter(|line| !line.trim_start().starts_with("//"));
        let text: String = lines.flat_map(|line| [line, "\n"]).collect();
        let mut rest = text.as_str();
        while let Some((line, next)) = rest.split_once('\n') {
            let visibility = line
                .split_inclusive(' ')
                .next()
                .filter(|word| word.starts_with("pub"));
            let item = &rest[visibility.map_or(0, str::len)..];
            rest = next;
            if let Some(path) = item.strip_prefix("use ") {
                rest = expand(path, "", &mut module.uses);
            } else if !item.starts_with("mod ") {
                module.code.extend([line, "\n"]);
            }
        }
        module
    }

    /// Returns its `impl` blocks without a trait, as (type, body).
    fn inherent_impls(&self) -> impl Iterator<Item = (&str, &str)> {
        self.code.split("\nimpl ").skip(1).filter_map(|block| {
            let (header, rest) = block.split_once(" {")?;
            let body = rest.split("\n}").next()?;
            let name = identifiers(header).next()?;
            (!header.contains(" for ")).then_some((name, body))
        })
    }
}

/// The modules of a crate, by paths such as `crate::sql::fence`.
struct Crate(BTreeMap<String, Module>);

impl Crate {
    fn read(directory: &str) -> Self {
        let modules = sources().into_iter().filter_map(|source| {
            let file = source.path.strip_prefix(directory)?.strip_suffix(".rs")?;
            let path = format!("crate::{}", file.trim_end_matches("/mod").replace('/', "::"));
            // `source.text` ends at the first `#[cfg(test)]`, which may precede the imports.
            let text = std::fs::read_to_string(repository_root().join(&source.path)).ok()?;
            // This attribute is another crate's macro.
            let text = text.replace("#[crate::boxed]", "");
            Some((path.trim_end_matches("::lib").to_owned(), Module::parse(&text)))
        });
        Self(modules.collect())
    }

    /// Returns the module that defines what `path` names in `module`, following re-exports. `None` is another
    /// crate.
    fn resolve(&self, module: &str, path: &str) -> Option<String> {
        let (name, rest) = path.split_once("::").unwrap_or((path, ""));
        let next = match name {
            "crate" => name.to_owned(),
            "super" => module.rsplit_once("::")?.0.to_owned(),
            _ => format!("{module}::{name}"),
        };
        let next = match self.import_of(module, name) {
            Some(import) if !self.0.contains_key(&next) => self.resolve(module, import)?,
            _ => self.0.contains_key(&next).then_some(next)?,
        };
        let item = identifiers(rest).next().unwrap_or_default();
        let is_elsewhere = item == "super"
            || self.0.contains_key(&format!("{next}::{item}"))
            || self.import_of(&next, item).is_some();
        if is_elsewhere {
            self.resolve(&next, rest)
        } else {
            Some(next)
        }
    }

    fn import_of(&self, module: &str, name: &str) -> Option<&str> {
        let mut uses = self.0.get(module)?.uses.iter().map(String::as_str);
        uses.find(|path| path.rsplit("::").next() == Some(name) && identifiers(path).next() != Some(name))
    }

    /// Returns the modules that `module` imports or calls. Declaring a child or re-exporting from it does not
    /// count.
    fn dependencies(&self, module: &str) -> BTreeSet<String> {
        let Module { uses, code } = &self.0[module];
        let is_outward = |path: &&String| path.starts_with("crate::") || path.starts_with("super::");
        let mut paths: Vec<String> = uses.iter().filter(is_outward).cloned().collect();
        for (start, _) in code.match_indices("crate::").chain(code.match_indices("super::")) {
            if !code[..start].ends_with(|character| is_identifier(character) || character == ':') {
                expand(&code[start..], "", &mut paths);
            }
        }
        let words = identifiers(code).filter(|word| !["crate", "super"].contains(word));
        let paths: BTreeSet<&str> = paths.iter().map(String::as_str).chain(words).collect();
        let modules = paths.into_iter().filter_map(|path| self.resolve(module, path));
        modules.collect()
    }

    /// Returns the modules whose methods of `Accounts` are called in `module`. Such a call needs no import.
    fn called_through_accounts(&self, module: &str) -> BTreeSet<String> {
        let code: String = self.0[module].code.split_whitespace().collect();
        let mut called = BTreeSet::new();
        if !is_within(module, ACCOUNTS) || !identifiers(&self.0[module].code).any(|word| word == "Accounts") {
            return called;
        }
        for other in self.within(ACCOUNTS) {
            let blocks = self.0[other]
                .inherent_impls()
                .filter(|(name, _)| *name == "Accounts");
            for function in blocks.flat_map(|(_, body)| body.split(" fn ").skip(1)) {
                let method = identifiers(function).next().unwrap_or_default();
                if code.contains(&format!("self.{method}(")) || code.contains(&format!("accounts.{method}("))
                {
                    called.insert(other.clone());
                }
            }
        }
        called
    }

    fn within<'a>(&'a self, ancestor: &'a str) -> impl Iterator<Item = &'a String> {
        self.0.keys().filter(move |module| is_within(module, ancestor))
    }
}

/// The parent is a node of the graph too, because its children can import the items that it defines.
#[test]
fn top_level_modules_have_no_cycles() {
    for (directory, parent) in ACYCLIC {
        let modules = Crate::read(directory);
        let depth = parent.split("::").count();
        let node = |module: &str| module.split("::").take(depth + 1).collect::<Vec<_>>().join("::");
        let mut graph: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for module in modules.within(parent) {
            let mut others = modules.dependencies(module);
            others.extend(modules.called_through_accounts(module));
            let others = others.into_iter().map(|other| node(&other));
            let others = others.filter(|other| *other != node(module));
            graph.entry(node(module)).or_default().extend(others);
        }
        assert!(graph.len() > 3, "{parent} was not found in {directory}");
        // Removing modules without remaining dependencies leaves those in or above a cycle.
        while let Some(leaf) = graph
            .iter()
            .find(|(_, others)| others.iter().all(|other| !graph.contains_key(other)))
            .map(|(module, _)| module.clone())
        {
            graph.remove(&leaf);
        }
        assert!(graph.is_empty(), "{directory} has a cycle among {graph:#?}");
    }
}

#[test]
fn layers_import_only_the_layers_below() {
    let mut forbidden = Vec::new();
    for (directory, layer, below) in LAYERS {
        let modules = Crate::read(directory);
        assert!(
            modules.within(layer).count() > 3,
            "{layer} was not found in {directory}"
        );
        for module in modules.within(layer) {
            let mut others = modules.dependencies(module);
            others.retain(|other| {
                !below
                    .iter()
                    .chain([&layer])
                    .any(|allowed| is_within(other, allowed))
            });
            forbidden.extend(
                others
                    .iter()
                    .map(|other| format!("{directory}: {module} imports {other}")),
            );
        }
    }
    assert!(forbidden.is_empty(), "{forbidden:#?}");
}

#[test]
fn every_module_of_the_store_is_in_a_layer() {
    let layers = LAYERS.iter().filter(|(directory, ..)| *directory == STORE);
    let mut modules = Crate::read(STORE).0;
    for (_, layer, _) in layers {
        modules.retain(|module, _| !is_within(module, layer));
    }
    assert_eq!(Vec::from_iter(modules.keys()), ["crate"]);
}

/// A method call needs no import, so the tests above would not see the dependency.
#[test]
fn only_the_sql_layer_defines_methods_of_the_stores_handles() {
    let mut with_methods = BTreeSet::new();
    for (path, module) in Crate::read(STORE).0 {
        for block in module.code.split("\nimpl").skip(1) {
            let header = block.split('{').next().unwrap_or_default();
            let header = header.split("\nwhere").next().unwrap_or_default();
            if let Some("Store" | "Database" | "Transaction") = identifiers(header.trim_end()).last() {
                with_methods.insert(path.clone());
            }
        }
    }
    assert!(with_methods.contains("crate::sql::transaction"));
    with_methods.retain(|module| !is_within(module, "crate::sql"));
    assert!(
        with_methods.is_empty(),
        "write functions instead of methods in {with_methods:#?}"
    );
}

/// Returns the layer of each child of `crate::accounts`, from the headings between its `mod` declarations.
fn layers_of_accounts() -> BTreeMap<String, usize> {
    let path = repository_root().join(SERVICE).join("accounts/mod.rs");
    let mut layers = BTreeMap::new();
    let mut layer = 0;
    for line in std::fs::read_to_string(path).unwrap_or_default().lines() {
        if line.starts_with("// Layer ") {
            layer += 1;
        } else if let Some((_, name)) = line.strip_suffix(';').and_then(|line| line.split_once("mod ")) {
            assert!(layer > 0, "{name} is declared before the first layer");
            layers.insert(format!("{ACCOUNTS}::{name}"), layer);
        }
    }
    assert_eq!(layer, ACCOUNTS_TOP_LAYER, "accounts/mod.rs lacks a layer");
    layers
}

#[test]
fn modules_of_accounts_import_no_higher_layer() {
    let modules = Crate::read(SERVICE);
    let layers = layers_of_accounts();
    let mut forbidden = Vec::new();
    for (child, layer) in &layers {
        let higher: Vec<&String> = layers.keys().filter(|other| layers[*other] > *layer).collect();
        for module in modules.within(child) {
            for other in modules.dependencies(module) {
                if higher.iter().any(|higher| is_within(&other, higher)) {
                    forbidden.push(format!("{module} imports {other}"));
                }
            }
        }
    }
    assert!(forbidden.is_empty(), "{forbidden:#?}");
}

/// Otherwise method calls would hide dependencies from the tests above.
#[test]
fn lower_layers_of_accounts_know_no_accounts_and_extend_only_their_own_types() {
    let modules = Crate::read(SERVICE);
    let mut forbidden = Vec::new();
    for (child, layer) in layers_of_accounts() {
        let is_top = layer == ACCOUNTS_TOP_LAYER;
        let is_defined = |name: &str| {
            modules.within(&child).any(|module| {
                let words: Vec<&str> = identifiers(&modules.0[module].code).collect();
                words
                    .windows(2)
                    .any(|pair| pair == ["struct", name] || pair == ["enum", name])
            })
        };
        for path in modules.within(&child) {
            let module = &modules.0[path];
            if !is_top && identifiers(&module.code).any(|word| word == "Accounts") {
                forbidden.push(format!("{path} uses Accounts; pass the structs that it needs"));
            }
            for (name, _) in module.inherent_impls() {
                if name != "Accounts" && !is_defined(name) {
                    forbidden.push(format!("{path} extends {name}, which {child} does not define"));
                }
            }
        }
    }
    assert!(forbidden.is_empty(), "{forbidden:#?}");
}

#[test]
fn the_service_does_not_handle_tim_requests_or_responses() {
    for source in sources()
        .iter()
        .filter(|source| source.path.starts_with("node/service/src/"))
    {
        let named = identifiers(&source.text).find(|name| ["TimReq", "TimAck", "ClientFrame"].contains(name));
        assert_eq!(named, None, "{}", source.path);
    }
}
