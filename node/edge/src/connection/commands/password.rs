//! Command 41, operation 21: password change.

use crate::connection::Connection;
use crate::refusal::Refusal;
use tim_node_service::Error;
use tim_node_service::accounts::Requester;
use tim_node_service::accounts::password_change::{Change, PasswordChange};
use tim_wire::structs::business;
use tim_wire::{Command, ErrorCode, TimAck, TimReq};

pub(super) fn change(connection: &mut Connection, request: TimReq) {
    let Some(live) = &connection.live else { return };
    let account = live.account.clone();
    let session = live.id;
    let domain = live.sender.tid.domain.clone().unwrap_or_default();
    let (Some(old), Some(new)) = (request.req_str, request.req_str2) else {
        return unchanged(connection);
    };
    let requester = Requester::client(connection.address);
    connection.call(
        "changePassword",
        |service, principal| async move {
            let change = Change {
                account: &principal.account,
                session: Some(session),
                domain: &domain,
                old,
                new,
            };
            service.accounts.change_password(requester, change).await
        },
        move |connection, changed| match changed {
            Ok(PasswordChange::Changed) => {
                let answer = TimAck {
                    t: Some(i64::from(business::MODIFY_AUTH)),
                    // Upstream tim sets no name here, but existing clients read one in every success response
                    // to this command.
                    n: Some(account.as_str().to_owned()),
                    ..TimAck::success(Command::Business)
                };
                connection.acknowledge(&answer);
            }
            // Two responses, as in upstream tim.
            Ok(PasswordChange::WrongPassword) => {
                Refusal::from(Error::WrongPassword).answer(connection, Command::Business.tim_type());
                unchanged(connection);
            }
            Err(error) => Refusal::from(error)
                .within(business::MODIFY_AUTH)
                .answer(connection, Command::Business.tim_type()),
        },
    );
}

fn unchanged(connection: &mut Connection) {
    Refusal::plain(ErrorCode::ModifyPassword, "password_unchanged")
        .within(business::MODIFY_AUTH)
        .answer(connection, Command::Business.tim_type());
}
