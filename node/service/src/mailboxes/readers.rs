//! The nodes that have subscribers for the mailboxes that this node owns. A missing entry only delays an
//! event.

use std::collections::BTreeMap;
use tim_core::id::NodeName;
use tim_core::mailbox::MailboxId;

#[derive(Debug)]
pub(super) struct Readers {
    nodes: BTreeMap<MailboxId, Vec<NodeName>>,
    mailboxes_max: usize,
}

impl Readers {
    pub(super) fn new(mailboxes_max: usize) -> Self {
        Self {
            nodes: BTreeMap::new(),
            mailboxes_max,
        }
    }

    pub(super) fn set(&mut self, id: MailboxId, node: &NodeName, is_registered: bool) {
        let mut nodes = self.nodes.remove(&id).unwrap_or_default();
        nodes.retain(|other| other != node);
        nodes.extend(is_registered.then(|| node.clone()));
        if !nodes.is_empty() {
            if self.nodes.len() >= self.mailboxes_max {
                self.nodes.pop_first();
            }
            self.nodes.insert(id, nodes);
        }
    }

    pub(super) fn of(&self, id: &MailboxId) -> Vec<NodeName> {
        self.nodes.get(id).cloned().unwrap_or_default()
    }

    pub(super) fn retain(&mut self, keep: impl Fn(&MailboxId, &NodeName) -> bool) {
        self.nodes.retain(|id, nodes| {
            nodes.retain(|node| keep(id, node));
            !nodes.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_is_listed_once_until_it_unregisters_or_is_evicted() {
        let [one, other] = ["n0", "n1"].map(|name| NodeName::new(name).unwrap());
        let mut readers = Readers::new(1);
        let [first, second] = [1, 2].map(|byte| MailboxId([byte; 32]));
        for (node, is_registered) in [(&one, true), (&other, true), (&one, true), (&other, false)] {
            readers.set(first, node, is_registered);
        }
        assert_eq!(readers.of(&first), [one]);
        readers.set(second, &other, true);
        assert_eq!((readers.of(&first), readers.of(&second)), (vec![], vec![other]));
    }
}
