//! Parses `probes.txt`, and checks that it has every operation and admin route.

use serde_json::Value;
use std::collections::BTreeMap;
use tim_wire::Command;
use tim_wire::extension::{TimFetch, op};

/// The routes that begin so need no probe, because a tenant's token is refused on all of them.
const CLUSTER_WIDE: [&str; 5] = [
    "/deleted-rooms",
    "/tenants/crossings",
    "/tenants/inferences",
    "/import",
    "/cluster/",
];

/// The commands that have several kinds of request, with the field and the module of constants that name the
/// kind.
pub(crate) const SUBCOMMANDS: [(u8, &str, &str); 3] = [
    (22, "rtype", "virtual_room"),
    (41, "rtype", "business"),
    (42, "ntype", "node_kind"),
];

/// The values of the table's variables.
pub(crate) type Values = BTreeMap<&'static str, String>;

/// One line. The file's header explains its parts.
pub(crate) struct Line {
    pub(crate) actor: &'static str,
    pub(crate) flag: &'static str,
    /// The target and the body.
    pub(crate) request: &'static str,
    /// Names and JSON pointers.
    pub(crate) captures: Vec<(&'static str, &'static str)>,
}

impl Line {
    fn parse(line: &'static str) -> Self {
        let mut parts = line.split(" => ");
        let (actor, request) = parts.next().unwrap().split_once(' ').unwrap();
        let (actor, flag) = actor.split_once(',').unwrap_or((actor, ""));
        assert!(["", "delivers", "spans"].contains(&flag), "{line}");
        Self {
            actor,
            flag,
            request,
            captures: parts.map(|part| part.split_once(' ').unwrap()).collect(),
        }
    }

    /// Returns its variables, each once, in order.
    pub(crate) fn variables(&self) -> Vec<&'static str> {
        let mut names = Vec::new();
        for name in self.request.split('$').skip(1).map(leading_name) {
            if !names.contains(&name) {
                names.push(name);
            }
        }
        names
    }

    /// Whether it calls a route, with a variable or a name for each ID in the path.
    pub(crate) fn calls(&self, route: &Route) -> bool {
        let target = self.request.split([' ', '?']).next().unwrap();
        let template = format!("{}:{}", route.method, route.path);
        let fits = |(wanted, given): (&str, &str)| {
            let is_id = given.starts_with('$') || given.starts_with("name:");
            wanted == given || wanted == "{device}" || (wanted.starts_with('{') && is_id)
        };
        template.split('/').count() == target.split('/').count()
            && template.split('/').zip(target.split('/')).all(fits)
    }
}

pub(crate) fn section(name: &str) -> Vec<Line> {
    section_of(include_str!("probes.txt"), name)
}

pub(crate) fn section_of(table: &'static str, name: &str) -> Vec<Line> {
    let header = format!("[{name}]");
    let lines = table.lines().skip_while(|line| *line != header).skip(1);
    let lines = lines.take_while(|line| !line.starts_with('['));
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    let lines = Vec::from_iter(lines.map(Line::parse));
    assert!(!lines.is_empty(), "the table has no {header}");
    lines
}

fn leading_name(text: &str) -> &str {
    text.split(|c: char| !c.is_ascii_alphanumeric()).next().unwrap()
}

/// Replaces the variables that begin with `sigil`. Other names stay, such as the parts of a password hash.
pub(crate) fn expand(template: &str, sigil: char, values: &Values) -> String {
    let mut parts = template.split(sigil);
    let mut text = parts.next().unwrap().to_owned();
    for part in parts {
        let name = leading_name(part);
        if let Some(value) = values.get(name) {
            text.push_str(value);
            text.push_str(&part[name.len()..]);
        } else {
            text.push(sigil);
            text.push_str(part);
        }
    }
    text
}

/// A route of the OpenAPI document.
pub(crate) struct Route {
    pub(crate) method: String,
    /// The template below `/api/v1`.
    pub(crate) path: String,
    /// The names of its parameters.
    pub(crate) parameters: Vec<String>,
    admits_bots: bool,
}

impl Route {
    pub(crate) fn all() -> Vec<Self> {
        let api: Value = serde_json::from_str(&tim_node_admin::api_document()).unwrap();
        let mut routes = Vec::new();
        for (path, methods) in api["paths"].as_object().unwrap() {
            for (method, operation) in methods.as_object().unwrap() {
                let parameters = operation["parameters"].as_array().into_iter().flatten();
                let names = parameters.filter_map(|parameter| parameter["name"].as_str());
                routes.push(Self {
                    method: method.to_uppercase(),
                    path: path.strip_prefix("/api/v1").unwrap().to_owned(),
                    parameters: names.map(str::to_owned).collect(),
                    admits_bots: operation["security"].to_string().contains("\"bot"),
                });
            }
        }
        routes
    }

    pub(crate) fn is_cluster_wide(&self) -> bool {
        CLUSTER_WIDE.iter().any(|start| self.path.starts_with(*start))
    }
}

/// Returns the names and values of the constants in a module of `tim_wire::structs`, which has no lists of
/// them.
pub(crate) fn constants(module: &str) -> Vec<(&'static str, &'static str)> {
    let source = concat!(
        include_str!("../../../../shared/wire/src/structs/request.rs"),
        include_str!("../../../../shared/wire/src/structs/nodes.rs"),
    );
    let header = format!("pub mod {module} {{");
    let lines = source.lines().skip_while(|line| *line != header);
    let lines = lines.take_while(|line| *line != "}");
    let values = Vec::from_iter(lines.filter_map(|line| {
        line.trim()
            .strip_prefix("pub const ")?
            .strip_suffix(';')?
            .split_once(": i32 = ")
    }));
    assert!(!values.is_empty(), "{module} has moved");
    values
}

#[test]
fn every_operation_and_route_has_a_probe_or_an_exemption() {
    let lines = section("probes");
    let has = |actor: Option<&str>, start: &str| {
        lines.iter().any(|line| {
            let rest = line.request.strip_prefix(start);
            actor.is_none_or(|actor| actor == line.actor)
                && rest.is_some_and(|rest| leading_name(rest).is_empty())
        })
    };
    let mut wanted = Vec::from_iter(op::ALL.iter().map(|name| (None, (*name).to_owned())));
    wanted.extend(Command::ALL.map(|command| (None, command.number().to_string())));
    wanted.extend(
        TimFetch::OPERATIONS
            .iter()
            .map(|name| (Some("fetch"), (*name).to_owned())),
    );
    for (command, key, module) in SUBCOMMANDS {
        for (_, value) in constants(module) {
            wanted.push((None, format!("{command} {{\"{key}\":{value}")));
        }
    }
    let mut missing = Vec::new();
    for (actor, start) in wanted {
        if !has(actor, &start) {
            missing.push(format!("{} {start}", actor.unwrap_or("me")));
        }
    }
    for route in Route::all().iter().filter(|route| !route.is_cluster_wide()) {
        for actor in ["api"].into_iter().chain(route.admits_bots.then_some("botapi")) {
            let covers = |line: &Line| [actor, "exempt"].contains(&line.actor) && line.calls(route);
            if !lines.iter().any(covers) {
                missing.push(format!("{actor} {}:{}", route.method, route.path));
            }
        }
    }
    assert!(
        missing.is_empty(),
        "add these to tenants/probes.txt: {missing:#?}"
    );
}
