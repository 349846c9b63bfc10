//! Delays the retirement of a peer until the task that compares attachments has released it.

use super::record::Record;
use crate::Border;
use tim_catalogue::Report;
use tim_config::DataCenter;
use tim_core::id::DataCenterNumber;
use tim_node_runtime::datacenters::Phase;
use tim_node_runtime::datacenters::Retirement::{NotRequested, Ready, Waiting};

/// As [`Record::adopt`], but a peer in service stays so until its retirement is [`Ready`].
pub(super) fn adopt(border: &Border, record: &mut Record, config: &DataCenter) -> Option<Report> {
    // A data centre that is catching up may need the retirement in order to become active.
    if record.phase() != Phase::Active {
        return record.adopt(config);
    }
    let data_centers = &border.data_centers;
    let mut effective = config.clone();
    for member in effective
        .members
        .iter_mut()
        .filter(|member| member.name != config.name)
    {
        let number = DataCenterNumber(member.number);
        if !member.retired {
            data_centers.change_retirement(number, &[Waiting, Ready], NotRequested);
        } else if record
            .members
            .get(&member.number)
            .is_some_and(|known| !known.retired)
        {
            data_centers.change_retirement(number, &[NotRequested], Waiting);
            member.retired = data_centers.retirement(number) == Ready;
        }
    }
    let conflict = record.adopt(&effective);
    record.adopt_addresses(config);
    conflict
}
