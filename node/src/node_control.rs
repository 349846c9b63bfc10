//! The control API, which the operator or a supervisor calls. The caller has been authenticated by its
//! certificate.

mod backups;
mod repartitions;

use crate::drain::DrainRequest;
use crate::layers::Layers;
use crate::status;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, command_line, node as node_causes};
use tim_cluster::control::{RecoverError, RemoveError};
use tim_core::id::{AccountId, NodeName};
use tim_node_runtime::clock;
use tim_node_service::accounts::blocks;
use tim_node_service::accounts::blocks::BlockError;
use tim_node_service::rewinds::{self, Refused};
use tim_proto::control::v1 as api;
use tim_proto::control::v1::node_control_server::{NodeControl, NodeControlServer};
use tonic::{Request, Response, Status};

#[derive(Clone)]
pub(crate) struct Control(Arc<Layers>);

pub(crate) fn service(node: Arc<Layers>) -> NodeControlServer<Control> {
    NodeControlServer::new(Control(node))
}

fn cause(report: &Report) -> api::Cause {
    api::Cause {
        code: report.cause().code.to_owned(),
        detail: report.observed().to_owned(),
    }
}

fn rewind_reply(refusal: Option<Refused>) -> Response<api::RewindReply> {
    let report = refusal.map(|refusal| match refusal {
        Refused::Database(report) => report,
        Refused::Invalid(..) => Report::new(&command_line::USAGE, refusal.to_string()),
    });
    Response::new(api::RewindReply {
        cause: report.as_ref().map(cause),
    })
}

impl Control {
    fn drain_progress(&self) -> api::DrainProgress {
        let progress = self.0.drain.progress();
        api::DrainProgress {
            n_sessions_remaining: progress.sessions_remaining as u64,
            n_homes_remaining: progress.homes_remaining,
            control_leadership_handed_over: progress.leadership_handed_over,
            control_membership_left: progress.membership_left,
            done: progress.is_done(),
            deadline_ms: progress.deadline_ms,
            drain_id: progress.drain_id,
        }
    }

    fn status_reply(&self) -> api::StatusReply {
        let status = status::collect(&self.0);
        let describe = |running: &tim_status::Repartition| repartitions::find(&self.0, &running.operation_id);
        let mut reply = api::StatusReply {
            repartition: status.repartition.as_ref().and_then(describe),
            concurrent_repartitions: status
                .concurrent_repartitions
                .iter()
                .filter_map(describe)
                .collect(),
            ..status.into()
        };
        // This is the view by which the node routes. `/status` has that of gossip, which changes earlier.
        reply.view.get_or_insert_default().hash = self.0.view.load().hash().0;
        reply
    }
}

#[tim_macros::boxed_impl]
impl NodeControl for Control {
    async fn status(
        &self,
        request: Request<api::StatusRequest>,
    ) -> Result<Response<api::StatusReply>, Status> {
        if let Some(snapshot) = tim_status::snapshot::Snapshot::from_request(request.get_ref()) {
            *self.0.snapshot.lock() = Some((snapshot, tokio::time::Instant::now()));
        }
        Ok(Response::new(self.status_reply()))
    }

    async fn balance(
        &self,
        request: Request<api::BalanceRequest>,
    ) -> Result<Response<api::BalanceReply>, Status> {
        let request = request.into_inner();
        let capacities = crate::balance::capacities(&self.0.control, &request);
        self.0.service.importer.set_capacities(capacities);
        Ok(Response::new(crate::balance::exchange(
            &self.0.balancing,
            &self.0.control,
            request,
        )))
    }

    async fn drain(&self, request: Request<api::DrainRequest>) -> Result<Response<api::DrainReply>, Status> {
        let request = request.into_inner();
        let left_ms = request.deadline_ms.saturating_sub(clock::wall_ms());
        let limit =
            (request.deadline_ms > 0).then(|| Duration::from_millis(u64::try_from(left_ms).unwrap_or(0)));
        let asked = DrainRequest {
            drain_id: request.drain_id,
            limit,
            leave_control_group: request.leave_control_group,
            at_once: false,
            of_this_machine: false,
        };
        self.0.drain.ask(asked).await;
        Ok(Response::new(api::DrainReply {
            progress: Some(self.drain_progress()),
        }))
    }

    async fn undrain(
        &self,
        request: Request<api::UndrainRequest>,
    ) -> Result<Response<api::UndrainReply>, Status> {
        let wanted = request.into_inner().drain_id;
        if wanted.is_empty() || self.0.drain.progress().drain_id == wanted {
            self.0.drain.undrain().await;
        }
        let state = tim_status::node_state(status::state(&self.0)).into();
        Ok(Response::new(api::UndrainReply { state }))
    }

    async fn remove_voter(
        &self,
        request: Request<api::RemoveVoterRequest>,
    ) -> Result<Response<api::RemoveVoterReply>, Status> {
        let name = NodeName::new(request.into_inner().node)
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let removed = self.0.control.remove(&name).await;
        let cause = removed.as_ref().err().map(|error: &RemoveError| api::Cause {
            code: node_causes::NO_LEADER.code.to_owned(),
            detail: error.to_string(),
        });
        Ok(Response::new(api::RemoveVoterReply {
            removed: removed.is_ok(),
            cause,
        }))
    }

    async fn rebalance(
        &self,
        request: Request<api::RebalanceRequest>,
    ) -> Result<Response<api::RebalanceReply>, Status> {
        let refusal = self.0.rebalancing.forward(request.into_inner()).await.err();
        Ok(Response::new(api::RebalanceReply {
            cause: refusal.as_ref().map(cause),
        }))
    }

    async fn recover_control_group(
        &self,
        request: Request<api::RecoverControlGroupRequest>,
    ) -> Result<Response<api::RecoverControlGroupReply>, Status> {
        let failure = self.0.control.recover(request.into_inner().force).await.err();
        let report = failure.map(|error| match error {
            RecoverError::Refused(_) => Report::new(&node_causes::RECOVERY_REFUSED, error.to_string()),
            _ => Report::new(&node_causes::RECOVERY_FAILED, error.to_string()),
        });
        Ok(Response::new(api::RecoverControlGroupReply {
            cause: report.as_ref().map(cause),
        }))
    }

    async fn acknowledge_rewind(
        &self,
        request: Request<api::AcknowledgeRewindRequest>,
    ) -> Result<Response<api::RewindReply>, Status> {
        let outcome = rewinds::acknowledge(&self.0.runtime, request.into_inner().epoch).await;
        Ok(rewind_reply(outcome.err()))
    }

    async fn announce_switchover(
        &self,
        request: Request<api::AnnounceSwitchoverRequest>,
    ) -> Result<Response<api::RewindReply>, Status> {
        let request = request.into_inner();
        let outcome = rewinds::announce_switchover(&self.0.runtime, &request.database, request.seconds).await;
        Ok(rewind_reply(outcome.err()))
    }

    async fn take_over(
        &self,
        _: Request<api::TakeOverRequest>,
    ) -> Result<Response<api::TakeOverReply>, Status> {
        let report = self.0.service.take_over().await.err();
        Ok(Response::new(api::TakeOverReply {
            cause: report.as_ref().map(cause),
        }))
    }

    async fn start_backup(
        &self,
        request: Request<api::BackupRequest>,
    ) -> Result<Response<api::BackupReply>, Status> {
        let api::BackupRequest {
            name, recovery_key, ..
        } = request.into_inner();
        Ok(Response::new(backups::reply(
            &name,
            self.0.backups.start(&name, &recovery_key).await,
        )))
    }

    async fn backup_status(
        &self,
        request: Request<api::BackupRequest>,
    ) -> Result<Response<api::BackupReply>, Status> {
        Ok(Response::new(
            backups::status(&self.0.backups, request.into_inner()).await,
        ))
    }

    async fn delete_backup(
        &self,
        request: Request<api::BackupRequest>,
    ) -> Result<Response<api::BackupReply>, Status> {
        let api::BackupRequest {
            name, keep_progress, ..
        } = request.into_inner();
        let result = if keep_progress {
            self.0.backups.abort(&name).await
        } else {
            self.0.backups.delete(&name).await
        };
        Ok(Response::new(backups::reply(&name, result)))
    }

    async fn start_repartition(
        &self,
        request: Request<api::StartRepartitionRequest>,
    ) -> Result<Response<api::RepartitionReply>, Status> {
        Ok(Response::new(
            repartitions::start(&self.0, request.into_inner()).await,
        ))
    }

    async fn estimate_repartition(
        &self,
        request: Request<api::StartRepartitionRequest>,
    ) -> Result<Response<api::RepartitionReply>, Status> {
        Ok(Response::new(
            repartitions::estimate(&self.0, request.into_inner()).await,
        ))
    }

    async fn update_repartition(
        &self,
        request: Request<api::UpdateRepartitionRequest>,
    ) -> Result<Response<api::RepartitionReply>, Status> {
        Ok(Response::new(
            repartitions::update(&self.0, request.into_inner()).await,
        ))
    }

    async fn repartition_status(
        &self,
        request: Request<api::RepartitionStatusRequest>,
    ) -> Result<Response<api::RepartitionReply>, Status> {
        Ok(Response::new(api::RepartitionReply {
            repartition: repartitions::find(&self.0, &request.into_inner().operation_id),
            cause: None,
        }))
    }

    async fn cancel_repartition(
        &self,
        request: Request<api::CancelRepartitionRequest>,
    ) -> Result<Response<api::RepartitionReply>, Status> {
        let operation = request.into_inner().operation_id;
        Ok(Response::new(repartitions::cancel(&self.0, &operation).await))
    }

    async fn list_repartitions(
        &self,
        _: Request<api::ListRepartitionsRequest>,
    ) -> Result<Response<api::ListRepartitionsReply>, Status> {
        let repartitions = repartitions::list(&self.0);
        Ok(Response::new(api::ListRepartitionsReply { repartitions }))
    }

    async fn block_account(
        &self,
        request: Request<api::BlockAccountRequest>,
    ) -> Result<Response<api::BlockAccountReply>, Status> {
        let request = request.into_inner();
        let account = account(&request.account)?;
        let told = blocks::block(&self.0.service.accounts, &account, request.until_ms).await;
        Ok(Response::new(blocked(told)?))
    }

    async fn unblock_account(
        &self,
        request: Request<api::UnblockAccountRequest>,
    ) -> Result<Response<api::BlockAccountReply>, Status> {
        let account = account(&request.into_inner().account)?;
        let told = blocks::unblock(&self.0.service.accounts, &account).await;
        Ok(Response::new(blocked(told)?))
    }

    async fn list_blocked_accounts(
        &self,
        _: Request<api::ListBlockedAccountsRequest>,
    ) -> Result<Response<api::ListBlockedAccountsReply>, Status> {
        let listed = blocks::list(&self.0.runtime).await;
        Ok(Response::new(match listed {
            Ok(blocks) => api::ListBlockedAccountsReply {
                accounts: blocks
                    .into_iter()
                    .map(|block| api::BlockedAccount {
                        account: block.account.as_str().to_owned(),
                        until_ms: block.until_ms,
                    })
                    .collect(),
                cause: None,
            },
            Err(report) => api::ListBlockedAccountsReply {
                accounts: Vec::new(),
                cause: Some(cause(&report)),
            },
        }))
    }
}

fn account(name: &str) -> Result<AccountId, Status> {
    AccountId::new(name).map_err(|error| Status::invalid_argument(format!("account: {error}")))
}

/// Converts the result of blocking or unblocking an account into a reply.
fn blocked(told: Result<Vec<NodeName>, BlockError>) -> Result<api::BlockAccountReply, Status> {
    match told {
        Ok(untold) => Ok(api::BlockAccountReply {
            done: true,
            cause: None,
            untold_nodes: untold.iter().map(|name| name.as_str().to_owned()).collect(),
        }),
        Err(BlockError::NoSuchAccount) => Err(Status::not_found("account: no account has this ID")),
        Err(BlockError::Users(refusal)) => {
            Err(Status::unavailable(tim_node_service::tim::error_text(&refusal)))
        }
        Err(BlockError::CreatedTwice) => {
            let observed = "the account stays blocked until it gets a new password";
            Ok(api::BlockAccountReply {
                done: false,
                cause: Some(cause(&Report::new(&node_causes::ACCOUNT_CREATED_TWICE, observed))),
                untold_nodes: Vec::new(),
            })
        }
        Err(BlockError::Database(report)) => Ok(api::BlockAccountReply {
            done: false,
            cause: Some(cause(&report)),
            untold_nodes: Vec::new(),
        }),
    }
}
