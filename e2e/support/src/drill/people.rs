//! The accounts and messages of a drill, and the checks of them.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::{CHANGES, Change};

/// The subjects of each change. With two databases, the lost one rarely has none of them.
const SUBJECTS: usize = 3;
const PASSWORD: &str = "an earlier secret";
const NEW_PASSWORD: &str = "a later secret";
/// More than packing leaves as rows.
const OLD_MESSAGES: usize = 12;
const KEPT: &str = "from the founder";
const ERASED: &str = "from the member";

/// A runner's way into a cluster.
pub trait Door {
    /// Calls the admin API with `token`, or else as an administrator. A null body is not sent.
    fn call(
        &self,
        token: Option<&str>,
        request: (&str, &str),
        body: Value,
    ) -> impl Future<Output = Result<(u16, Value)>>;

    /// Returns whether a login in the default domain succeeds.
    fn admits(&self, name: &str, password: &str) -> impl Future<Output = Result<bool>>;
}

/// Makes an administrator's call that must succeed. It is boxed, because every check has several.
async fn must(door: &impl Door, method: &str, path: &str, body: Value) -> Result<Value> {
    let (status, response) = Box::pin(door.call(None, (method, path), body)).await?;
    ensure!(status < 300, "{method} {path}: {status} {response}");
    Ok(response)
}

async fn create(door: &impl Door, path: &str, body: Value, field: &str) -> Result<String> {
    let response = must(door, "POST", path, body).await?;
    let text = response[field].as_str().map(str::to_owned);
    text.with_context(|| format!("{path}: {response}"))
}

async fn register(door: &impl Door, name: &str) -> Result<String> {
    create(
        door,
        "/accounts",
        json!({"name": name, "password": PASSWORD}),
        "account",
    )
    .await
}

/// Returns the texts of a history, oldest first.
async fn texts(door: &impl Door, path: &str) -> Result<Vec<String>> {
    let history = must(door, "GET", path, Value::Null).await?;
    let messages = history["messages"].as_array().context("no messages")?;
    let texts = messages
        .iter()
        .rev()
        .filter_map(|message| message["text"].as_str());
    Ok(texts.filter(|text| !text.is_empty()).map(str::to_owned).collect())
}

/// An account that one kind of change can happen to. It has a credential, and has written in a room.
#[derive(Debug)]
struct Subject {
    change: Change,
    name: String,
    id: String,
    token: String,
    room: String,
    /// The number of its message.
    number: u64,
}

impl Subject {
    async fn create(door: &impl Door, founder: &str, change: Change, index: usize) -> Result<Self> {
        let name = format!("subject{index}");
        let id = register(door, &name).await?;
        let credentials = format!("/accounts/{id}/bot-credentials");
        let token = create(door, &credentials, json!({"device": "script"}), "token").await?;
        let room = create(
            door,
            "/rooms",
            json!({"founder": founder, "topic": "drill"}),
            "room",
        )
        .await?;
        must(door, "PUT", &format!("/rooms/{room}/members/{id}"), Value::Null).await?;
        let mut sent = Value::Null;
        for (author, text) in [(founder, KEPT), (id.as_str(), ERASED)] {
            let message = json!({"id": index + 2, "room": room, "text": text});
            sent = must(door, "POST", &format!("/accounts/{author}/messages"), message).await?;
        }
        let number = sent["message"]["number"].as_u64().context("no number")?;
        Ok(Self {
            change,
            name,
            id,
            token,
            room,
            number,
        })
    }

    async fn withdraw(&self, door: &impl Door) -> Result<()> {
        let Self { id, room, number, .. } = self;
        let (method, path, body) = match self.change {
            Change::Ban => ("PUT", format!("/accounts/{id}/block"), json!({"seconds": 86_400})),
            Change::Deletion => {
                must(
                    door,
                    "DELETE",
                    &format!("/rooms/{room}/history/{number}"),
                    Value::Null,
                )
                .await?;
                ("DELETE", format!("/accounts/{id}"), Value::Null)
            }
            Change::Password => (
                "PUT",
                format!("/accounts/{id}/password"),
                json!({"password": NEW_PASSWORD}),
            ),
            Change::Removal => ("DELETE", format!("/rooms/{room}/members/{id}"), Value::Null),
            Change::Revocation => ("DELETE", format!("/accounts/{id}/devices/script"), Value::Null),
        };
        must(door, method, &path, body).await.map(drop)
    }

    /// Returns whether it has what its change takes away.
    async fn has_access(&self, door: &impl Door) -> Result<bool> {
        let Self { id, room, .. } = self;
        match self.change {
            Change::Ban | Change::Deletion | Change::Password => {
                Box::pin(door.admits(&self.name, PASSWORD)).await
            }
            Change::Removal => {
                let members = must(door, "GET", &format!("/rooms/{room}/members"), Value::Null).await?;
                let members = members["accounts"].as_array().context("no members")?;
                Ok(members.contains(&json!(id)))
            }
            Change::Revocation => {
                let path = format!("/accounts/{id}/messages");
                let note = json!({"id": 1, "peer": id, "text": "a note"});
                let (status, response) =
                    Box::pin(door.call(Some(&self.token), ("POST", &path), note)).await?;
                ensure!(status < 300 || status == 401, "{status} {response}");
                Ok(status < 300)
            }
        }
    }

    async fn check(&self, door: &impl Door, is_withdrawn: bool) -> Result<()> {
        let has_access = self.has_access(door).await?;
        ensure!(has_access != is_withdrawn, "access: {has_access}");
        if is_withdrawn && self.change == Change::Password {
            let is_set = Box::pin(door.admits(&self.name, NEW_PASSWORD)).await?;
            ensure!(is_set, "the new password is refused");
        }
        let is_erased = is_withdrawn && self.change == Change::Deletion;
        let expected: &[&str] = if is_erased { &[KEPT] } else { &[KEPT, ERASED] };
        let history = texts(door, &format!("/rooms/{}/history", self.room)).await?;
        ensure!(history == expected, "{history:?}");
        Ok(())
    }
}

/// What a drill's backup holds. Every method fails with the request or the check that did.
#[derive(Debug)]
pub struct People {
    /// The path of a conversation that is old enough to be packed.
    old_history: String,
    subjects: Vec<Subject>,
}

impl People {
    pub async fn create(door: &impl Door) -> Result<Self> {
        let founder = register(door, "founder").await?;
        let friend = register(door, "friend").await?;
        for number in 0..OLD_MESSAGES {
            let record = json!({
                "type": "message",
                "id": number + 1,
                "from": founder,
                "to": friend,
                "sentAt": format!("2024-05-17T09:{number:02}:00Z"),
                "text": number.to_string(),
            });
            must(door, "POST", "/import", record).await?;
        }
        let mut subjects = Vec::new();
        for (index, change) in CHANGES.repeat(SUBJECTS).into_iter().enumerate() {
            subjects.push(Box::pin(Subject::create(door, &founder, change, index)).await?);
        }
        Ok(Self {
            old_history: format!("/accounts/{founder}/history/{friend}"),
            subjects,
        })
    }

    pub async fn withdraw(&self, door: &impl Door, changes: &[Change]) -> Result<()> {
        for subject in &self.subjects {
            if changes.contains(&subject.change) {
                Box::pin(subject.withdraw(door)).await?;
            }
        }
        Ok(())
    }

    /// Withdraws in a copy what its original keeps: the founder's messages, and the access of all subjects
    /// that are not `withdrawn` yet.
    pub async fn ruin(&self, copy: &impl Door, withdrawn: &[Change]) -> Result<()> {
        for subject in &self.subjects {
            let path = format!("/rooms/{}/history/{}", subject.room, subject.number - 1);
            must(copy, "DELETE", &path, Value::Null).await?;
            if !withdrawn.contains(&subject.change) {
                Box::pin(subject.withdraw(copy)).await?;
            }
        }
        Ok(())
    }

    /// Checks that exactly the `withdrawn` changes are in effect, and that everything else is there.
    pub async fn check(&self, door: &impl Door, withdrawn: &[Change]) -> Result<()> {
        let history = texts(door, &self.old_history).await?;
        let expected = Vec::from_iter((0..OLD_MESSAGES).map(|number| number.to_string()));
        ensure!(history == expected, "the old messages: {history:?}");
        for subject in &self.subjects {
            let is_withdrawn = withdrawn.contains(&subject.change);
            let outcome = Box::pin(subject.check(door, is_withdrawn)).await;
            outcome.with_context(|| {
                format!(
                    "{}, {:?}, withdrawn: {is_withdrawn}",
                    subject.name, subject.change
                )
            })?;
        }
        Ok(())
    }
}
