//! Runs the steps of one scenario.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use futures::future::LocalBoxFuture;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::{Instant, sleep, timeout};

use super::super::histories::network::{Mode, Network};
use super::rust_app::RustApp;
use super::script::{Script, Step, Variables, fits, plain};
use super::typescript_app::TypeScriptApp;
use crate::support::administered::Administered;
use crate::support::{WAIT_TIMEOUT, Wait, attachments};

pub(super) const ISSUER_SECRET: &str = "the-secret-of-the-identity-provider-in-these-tests";
/// On virtual time, a step must finish before unanswered pings reveal a dead connection.
const VIRTUAL_STEP_MAX: Duration = Duration::from_secs(25);
const KILL_POINTS_MAX: u64 = 200;

pub(super) enum Layer {
    Rust,
    /// With the path of its program.
    TypeScript(PathBuf),
}

enum App {
    Rust(Box<RustApp>),
    TypeScript(Box<TypeScriptApp>),
}

struct Device {
    network: Network,
    directory: TempDir,
    app: Option<App>,
}

pub(super) struct Runner<'a> {
    script: &'a Script,
    node: &'a Administered,
    layer: &'a Layer,
    variables: Variables,
    devices: BTreeMap<String, Device>,
    /// The user's files.
    files: TempDir,
    /// Whether the latest `interrupt` has killed its app before the steps ended.
    was_interrupted: bool,
}

impl<'a> Runner<'a> {
    pub(super) fn new(script: &'a Script, node: &'a Administered, layer: &'a Layer) -> Self {
        let files = TempDir::new().unwrap();
        let variables = Variables::from([
            ("files".to_owned(), files.path().display().to_string()),
            ("recovery".to_owned(), tim_app::generate_recovery_key()),
            ("recovery2".to_owned(), tim_app::generate_recovery_key()),
        ]);
        Self {
            script,
            node,
            layer,
            variables,
            devices: BTreeMap::new(),
            files,
            was_interrupted: false,
        }
    }

    pub(super) fn set(&mut self, name: &str, value: String) {
        self.variables.insert(name.to_owned(), value);
    }

    pub(super) fn run<'b>(&'b mut self, steps: &'b [Step]) -> LocalBoxFuture<'b, Result<()>> {
        Box::pin(async move {
            for step in steps {
                let words = step
                    .words(&self.variables)
                    .map_err(|error| anyhow!("{step}: {error}"))?;
                let outcome = if words[0] == "given" || !step.steps.is_empty() {
                    self.block(&Value::Array(words), &step.steps).await
                } else {
                    self.check(&words).await
                };
                outcome.map_err(|error| anyhow!("{step}\n  {error}"))?;
            }
            Ok(())
        })
    }

    async fn block(&mut self, words: &Value, steps: &[Step]) -> Result<()> {
        let argument = plain(&words[1]);
        let script = self.script;
        match (plain(&words[0]).as_str(), argument.as_str()) {
            ("given", name) => {
                self.run(&script.definition(name).context("not defined")?.steps)
                    .await?
            }
            ("only", layer @ ("rust" | "typescript")) => {
                if (layer == "rust") == matches!(self.layer, Layer::Rust) {
                    self.run(steps).await?;
                }
            }
            ("repeat", "until-uninterrupted") => {
                for round in 1..=KILL_POINTS_MAX {
                    self.round(round, steps).await?;
                    if !self.was_interrupted {
                        ensure!(round > 1, "nothing was interrupted");
                        return Ok(());
                    }
                }
                bail!("the steps never finish");
            }
            ("repeat", count) => {
                for round in 1..=count.parse::<u64>()? {
                    self.round(round, steps).await?;
                }
            }
            ("interrupt", name) => {
                let point = words[2].as_u64().context("no point")?;
                let failure = self.device(name).network.fail_after(Some(point));
                let outcome = tokio::select! {
                    biased;
                    () = failure => None,
                    outcome = self.run(steps) => Some(outcome),
                };
                self.was_interrupted = outcome.transpose()?.is_none();
                let device = self.device(name);
                device.kill();
                drop(device.network.fail_after(None));
            }
            _ => bail!("unknown block"),
        }
        Ok(())
    }

    async fn round(&mut self, round: u64, steps: &[Step]) -> Result<()> {
        self.set("n", round.to_string());
        self.run(steps)
            .await
            .map_err(|error| anyhow!("round {round}: {error}"))
    }

    /// Makes a call, and compares its outcome with the end of the line.
    async fn check(&mut self, words: &[Value]) -> Result<()> {
        let (call, relation, pattern) = match words {
            [call @ .., Value::String(word), pattern]
                if ["is", "becomes", "fails"].contains(&word.as_str()) =>
            {
                (call, word.as_str(), Some(pattern))
            }
            _ => (words, "is", None),
        };
        let [actor, verb, arguments @ ..] = call else {
            bail!("a step needs an actor and a verb");
        };
        let actor = plain(actor);
        let verb = plain(verb);
        let arguments = json!(arguments);
        let mut wait = Wait::start();
        let started = Instant::now();
        let mut pause = Duration::from_millis(10);
        loop {
            let outcome = timeout(WAIT_TIMEOUT * 2, Box::pin(self.call(&actor, &verb, &arguments))).await;
            let outcome = outcome.context("the call does not return")?;
            let is_expected = outcome.is_err() == (relation == "fails");
            let result = outcome.unwrap_or_else(|error| json!(format!("error: {error}")));
            let is_late = matches!(self.layer, Layer::Rust) && started.elapsed() > VIRTUAL_STEP_MAX;
            ensure!(!is_late, "too late, with {result}");
            if is_expected && pattern.is_none_or(|pattern| fits(&result, pattern, &mut self.variables)) {
                return Ok(());
            }
            let polls_again = relation == "becomes" && wait.progresses(|| result.to_string());
            ensure!(polls_again, "got {result}");
            sleep(pause).await;
            pause = (pause * 3 / 2).min(Duration::from_millis(250));
        }
    }

    async fn call(&mut self, actor: &str, verb: &str, arguments: &Value) -> Result<Value> {
        let first = plain(&arguments[0]);
        let path = self.files.path().join(&first);
        let content = || match arguments[1].as_u64() {
            Some(size) => attachments::content(size as usize),
            None => plain(&arguments[1]).into_bytes(),
        };
        match (actor, verb) {
            ("admin", method) => {
                let (status, body) = self.node.api(method, &first, arguments[1].clone()).await;
                ensure!(status < 300, "{status} {body}");
                return Ok(body);
            }
            ("time", "passes") => sleep(Duration::from_secs_f64(first.parse()?)).await,
            ("file", "write") => std::fs::write(path, content())?,
            ("file", "delete") => std::fs::remove_file(path)?,
            ("file", "holds") => ensure!(std::fs::read(path)? == content(), "it has other content"),
            _ => {
                let layer = self.layer;
                return self.device(actor).call(layer, verb, arguments).await;
            }
        }
        Ok(Value::Null)
    }

    fn device(&mut self, name: &str) -> &mut Device {
        if !self.devices.contains_key(name) {
            let network = Network::start(&[self.node.cluster.port(0)], Duration::ZERO);
            let device = Device {
                network,
                directory: TempDir::new().unwrap(),
                app: None,
            };
            self.devices.insert(name.to_owned(), device);
        }
        self.devices.get_mut(name).unwrap()
    }
}

impl Device {
    /// The connections end first, so that a destructor sends nothing.
    fn kill(&mut self) {
        self.network.cut();
        self.app = None;
    }

    async fn call(&mut self, layer: &Layer, verb: &str, arguments: &Value) -> Result<Value> {
        match (verb, plain(&arguments[0]).as_str()) {
            ("kill", _) => self.kill(),
            ("network", "up") => self.network.set(Mode::OPEN),
            ("network", "down") => self.network.set(Mode::Down),
            ("network", "deaf") => self.network.set(Mode::Deaf),
            ("network", "stalls") => self.network.set(Mode::Stalled),
            ("network", "changes") => self.network.freeze(),
            ("network", "breaks-every") => self.network.cut_every(plain(&arguments[1]).parse()?),
            ("stored-bytes", _) => return Ok(json!(size_of_files(self.directory.path()))),
            _ => {
                let server = &self.network.server;
                let directory = self.directory.path();
                let app = self.app.get_or_insert_with(|| match layer {
                    Layer::Rust => App::Rust(Box::new(RustApp::launch(server, directory, ISSUER_SECRET))),
                    Layer::TypeScript(program) => App::TypeScript(Box::new(TypeScriptApp::launch(
                        program,
                        server,
                        directory,
                        ISSUER_SECRET,
                    ))),
                });
                return match app {
                    App::Rust(app) => Box::pin(app.call(verb, arguments)).await,
                    App::TypeScript(app) => app.call(verb, arguments).await,
                };
            }
        }
        Ok(Value::Null)
    }
}

fn size_of_files(path: &Path) -> u64 {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| size_of_files(&entry.path())).sum(),
        Err(_) => path.metadata().map_or(0, |file| file.len()),
    }
}
