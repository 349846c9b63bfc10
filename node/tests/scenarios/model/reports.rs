//! Adds reports to a history, and compares the administrators' queue with the model.

use super::action::{Action, Chat, Device, Marker, Request, Role, Step, USERS};
use super::checker::{Checked, Checker, Violation, check};
use super::driver::markers;
use crate::support::http;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// A report follows one of this many steps.
const INTERVAL: usize = 3;

impl Checker<'_> {
    /// Returns a report about the subject of a step that has just run. It draws no random number, so seeds
    /// keep their histories.
    pub(crate) fn report_after(&self, (marker, action): Step) -> Option<Step> {
        let user = marker / INTERVAL % USERS;
        let target = action.target().unwrap_or(marker);
        let request = if self.model.sent.contains_key(&target) {
            Request::Report(target)
        } else if action.target().is_some() {
            return None;
        } else {
            Request::ReportChat(self.model.chat_of(action)?)
        };
        // A report must not bring a device online that the history keeps offline.
        let is_due =
            marker.is_multiple_of(INTERVAL) && self.driver.online.contains_key(&(user, Device::Modern));
        is_due.then_some((0, Action::As(user, Device::Modern, request)))
    }

    /// Each report is open once, with the text and the file that its reporter could read then, whatever has
    /// happened to its subject. Only the reporter's deletion removes it.
    pub(crate) async fn check_reports(&self) -> Checked {
        let mut found = Vec::new();
        for site in 0..self.driver.subject.sites.len() {
            found.extend(self.resolve_reports(site).await?);
        }
        let user = |id: &Value| self.driver.accounts.iter().position(|known| id == known.as_str());
        // Failed runs leave the reports of their own accounts.
        let found = Vec::from_iter(found.iter().filter_map(|(report, file)| {
            let room = self
                .driver
                .rooms
                .iter()
                .position(|known| report["room"] == known.as_str());
            let text = report["message"]["text"].as_str().unwrap_or_default();
            let text = markers(text.as_bytes()).into_iter().next();
            Some((
                user(&report["reporter"])?,
                user(&report["account"]),
                room.map(Chat::Room),
                text,
                *file,
            ))
        }));
        let mut expected = self.model.reports.clone();
        let deleted = &self.model.deleted;
        expected.retain(|(by, ..)| !deleted.contains(by));
        check!(
            found.len() == expected.len() && BTreeSet::from_iter(found.iter().copied()) == expected,
            "reports",
            "{found:?} instead of {expected:?}"
        );
        Ok(())
    }

    /// Erasing a user's recent messages removes all that it has sent to others, and nothing else. This ends a
    /// history.
    pub(crate) async fn check_erasure_of_recent_messages(&mut self) -> Checked {
        let Some(user) = self.model.messages.values().map(|message| message.author).next() else {
            return Ok(());
        };
        let subject = self.driver.subject;
        let before = self.model.messages.len();
        self.model
            .erase(|_, message| message.author == user && message.chat != Chat::Direct(user, user));
        let path = format!("/accounts/{}/message-erasure", self.driver.accounts[user]);
        let mut erased = 0;
        let mut after = Value::Null;
        loop {
            let body = json!({"seconds": 604_800, "after": after});
            let (status, step) = subject
                .call(0, subject.token(Role::Operate), ("POST", &path), body)
                .await;
            check!(status == 200, "erasure of recent messages", "{step}");
            erased += step["erased"].as_u64().unwrap() as usize;
            after = step["next"].clone();
            if after.is_null() {
                break;
            }
        }
        for chat in Chat::all() {
            self.await_events(chat).await?;
        }
        self.check_rows(|marker| self.model.texts.contains_key(&marker))
            .await?;
        let expected = before - self.model.messages.len();
        check!(
            erased == expected,
            "erasure of recent messages",
            "{erased} of user {user} instead of {expected}"
        );
        Ok(())
    }

    /// Empties a site's queue, and returns its reports with the texts in their files.
    async fn resolve_reports(&self, site: usize) -> Result<Vec<(Value, Option<Marker>)>, Violation> {
        let subject = self.driver.subject;
        let mut all = Vec::new();
        let (_, count) = subject.get(site, "/reports/count").await;
        loop {
            let (_, page) = subject.get(site, "/reports").await;
            for report in page["reports"].as_array().unwrap() {
                let file = self.reported_file(site, report).await;
                let path = format!("/reports/{}/resolution", report["id"].as_str().unwrap());
                let token = subject.token(Role::Operate);
                let body = json!({"outcome": "dismissed"});
                assert_eq!(subject.call(site, token, ("PUT", &path), body).await.0, 200);
                let body = json!({"outcome": "actioned"});
                let (status, second) = subject.call(site, token, ("PUT", &path), body).await;
                // A report about a deleted account goes with its decision.
                check!(
                    matches!(status, 404 | 409),
                    "reports",
                    "a second decision got {status}: {second}"
                );
                let left = self.reported_file(site, report).await;
                check!(
                    left.is_none(),
                    "reports",
                    "a resolved report has a file: {report}"
                );
                all.push((report.clone(), file));
            }
            if page["next"].is_null() {
                check!(
                    count["open"] == all.len(),
                    "reports",
                    "{count} instead of {}",
                    all.len()
                );
                return Ok(all);
            }
        }
    }

    async fn reported_file(&self, site: usize, report: &Value) -> Option<Marker> {
        if report["message"]["attachment"] != true {
            return None;
        }
        let subject = self.driver.subject;
        let bearer = format!("Bearer {}", subject.token(Role::Operate));
        let path = format!("/api/v1/reports/{}/file", report["id"].as_str().unwrap());
        let port = subject.sites[site].admin_port;
        let headers = [("Authorization", bearer.as_str())];
        let (_, content) = http::request_with(port, ("GET", &path), &headers, &[])
            .await
            .unwrap();
        markers(&content).into_iter().next()
    }
}
