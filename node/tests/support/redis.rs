//! Clusters with Redis as their presence store.

use super::database::Redis;
use super::{TestCluster, replace_file};
use std::cell::Cell;
use std::path::PathBuf;

thread_local! {
    static IS_SELECTED: Cell<bool> = const { Cell::new(false) };
}

/// Runs a test so that every cluster it prepares uses [`TestCluster::on_redis`].
pub fn select(test: impl FnOnce()) {
    struct Selection;
    impl Drop for Selection {
        fn drop(&mut self) {
            IS_SELECTED.set(false);
        }
    }
    IS_SELECTED.set(true);
    let _selection = Selection;
    test();
}

impl TestCluster {
    pub(super) fn on_selected_store(self) -> Self {
        if IS_SELECTED.get() { self.on_redis() } else { self }
    }

    /// Gives the cluster its own Redis server. Dropping the cluster checks that the nodes used it throughout.
    pub fn on_redis(mut self) -> Self {
        let redis = Redis::start(&[]).unwrap();
        self.use_redis(&redis.url());
        self.redis = Some(redis);
        self
    }

    /// Writes the URL file, and configures it for nodes that start from now on. A busy machine causes no
    /// timeout.
    pub fn use_redis(&mut self, url: &str) {
        let file = self.redis_url_file();
        replace_file(&file, url);
        self.redis_config = format!("url_file = \"{}\"\ntimeout_millis = 60000\n", file.display());
    }

    pub(super) fn redis_section(&self) -> String {
        match self.redis_config.as_str() {
            "" => String::new(),
            lines => format!("[presence.redis]\n{lines}"),
        }
    }

    pub fn redis_url_file(&self) -> PathBuf {
        self.directory.path().join("redis-url")
    }

    /// Without this check, a test could pass on the embedded store that nodes fall back to.
    pub(super) fn assert_redis_was_used(&self) {
        let Some(redis) = self.redis.as_ref().filter(|_| !std::thread::panicking()) else {
            return;
        };
        assert_eq!(redis.command(&["EXISTS", "tim:chat:v1:nodes"]).unwrap(), "1");
        for index in 0..self.nodes.len() {
            let log = self.log(index);
            assert!(!log.contains("place=presence store"), "{log}");
        }
    }
}
