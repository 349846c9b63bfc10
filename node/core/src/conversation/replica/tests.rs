//! Rules of the replication model that the simulator does not show.
