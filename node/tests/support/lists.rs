//! The lists, exports and erasures of the admin API.

use super::administered::Administered;
use super::{TestCluster, eventually};
use serde_json::{Value, json};

pub const TENANTS: &str = "[tenants]\nenabled = true\n[accounts.deletion]\nsettle_seconds = 1\n";

impl Administered {
    /// Starts a cluster with [`TENANTS`].
    pub async fn with_lists(cluster: TestCluster, more: &str) -> Self {
        Box::pin(Self::start_on(cluster, &format!("{TENANTS}{more}"))).await
    }

    /// Makes a call that must succeed.
    pub async fn must(&self, method: &str, path: &str, body: Value) -> Value {
        let (status, response) = Box::pin(self.api(method, path, body)).await;
        assert!(status < 300, "{method} {path}: {response}");
        response
    }

    /// Returns one field of every page. `path` has a query.
    pub async fn pages(&self, path: &str, field: &str) -> Vec<Value> {
        let mut pages = Vec::new();
        let mut after = String::new();
        loop {
            let page = self.must("GET", &format!("{path}{after}"), Value::Null).await;
            pages.push(page[field].clone());
            let Some(next) = page["next"].as_str() else {
                return pages;
            };
            after = format!("&after={next}");
        }
    }

    /// Reads the `accounts`, `bots` or `rooms` in small pages.
    pub async fn whole_list(&self, list: &str, domain: Option<&str>) -> Vec<Value> {
        let domain = domain
            .map(|domain| format!("&domain={domain}"))
            .unwrap_or_default();
        let pages = self.pages(&format!("/{list}?limit=3{domain}"), list).await;
        pages
            .iter()
            .flat_map(|page| page.as_array().unwrap().clone())
            .collect()
    }

    /// Searches for an `account` or a `room` in small pages, and returns the sorted IDs.
    pub async fn search_list(&self, item: &str, domain: Option<&str>, text: &str) -> Vec<String> {
        let text = Vec::from_iter(text.bytes().map(|byte| format!("%{byte:02X}"))).concat();
        let domain = domain
            .map(|domain| format!("&domain={domain}"))
            .unwrap_or_default();
        let pages = self
            .pages(
                &format!("/{item}s?limit=3&search={text}{domain}"),
                &format!("{item}s"),
            )
            .await;
        let rows = pages.iter().flat_map(|page| page.as_array().unwrap());
        let mut ids = Vec::from_iter(rows.map(|row| row[item].as_str().unwrap().to_owned()));
        ids.sort();
        ids
    }

    /// Returns a tenant's records.
    pub async fn export_tenant(&self, domain: &str) -> Vec<Value> {
        let pages = self
            .pages(&format!("/tenants/export?domain={domain}"), "lines")
            .await;
        let lines = pages.iter().flat_map(|page| page.as_str().unwrap().lines());
        lines.map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    /// Imports records that must all be accepted.
    pub async fn import_all(&self, records: &[Value]) {
        let body = Vec::from_iter(records.iter().map(Value::to_string)).join("\n");
        let call = self
            .cluster
            .admin_send(0, &self.admin, ("POST", "/import"), body.as_bytes());
        let (_, result) = Box::pin(call).await;
        assert_eq!(result["notes"], json!([]), "{result}");
    }

    /// Erases a tenant, and waits until its summary shows that.
    pub async fn erase_tenant(&self, domain: &str) {
        let body = json!({"domain": domain, "confirm": domain});
        while self.must("POST", "/tenants/erasure", body.clone()).await["begun"] != 0 {}
        let path = format!("/tenants/summary?domain={domain}");
        eventually("the deletions end", async || {
            self.get(0, &path).await.1["deletions"] == 0
        })
        .await;
    }
}
