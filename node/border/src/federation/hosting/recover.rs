//! After a rewind, a home or its standby fetches the address's conversations from the other one. Its own
//! sweep cannot do that, because it no longer knows the newer ones.

use super::other_host::request_states;
use super::{Attempt, Followers};
use crate::federation::sweep::{Compared, PAGE, compare};
use tim_store::HostingState::{Active, Copying};

impl Attempt<'_> {
    /// Each comparison makes the other host ship what is missing here. The task ends once all of that has
    /// arrived, and delays no operation of the address.
    #[crate::boxed]
    pub(super) async fn recover(&self) -> Followers {
        let federation = self.federation;
        let host = self.host_in(&[Copying, Active]).await?;
        let other = host
            .as_ref()
            .and_then(|host| federation.service.addresses.other_host(host));
        let Some((host, other)) = host.zip(other) else {
            return Ok(Vec::new());
        };
        let scopes = self.sync_in_time(&host, other, true).await?.scopes;
        let all = Vec::from_iter(scopes.into_iter().map(|scope| self.conversation(scope)));
        let mut shared = Vec::new();
        let mut wanted = Vec::new();
        let mut is_complete = true;
        for page in all.chunks(PAGE) {
            for (conversation, compared) in page.iter().zip(compare(federation, other, page, false).await?) {
                match compared {
                    Compared::Done { heads, .. } if !heads.is_empty() => {
                        shared.push(*conversation);
                        wanted.push((conversation.id(), heads));
                    }
                    Compared::Done { .. } | Compared::Refused => {}
                    Compared::Unavailable => is_complete = false,
                }
            }
        }
        for page in wanted.chunks(PAGE) {
            is_complete &= !federation
                .runtime
                .databases
                .has_events(page)
                .await?
                .contains(&false);
        }
        if !is_complete {
            return Err("the other host's events have not all arrived".into());
        }
        for conversation in shared {
            request_states(federation, other, &self.address, conversation).await?;
        }
        Ok(Vec::new())
    }
}
