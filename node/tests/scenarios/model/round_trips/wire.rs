//! As much of the PostgreSQL and MySQL protocols as it takes to name a request's statements and to find the
//! end of its response.

use std::collections::HashMap;
use tim_test_support::database::Kind;

const COM_QUERY: u8 = 0x03;
const COM_STMT_PREPARE: u8 = 0x16;
const COM_STMT_EXECUTE: u8 = 0x17;
/// `COM_QUIT` and `COM_STMT_CLOSE`.
const UNANSWERED: [u8; 2] = [0x01, 0x19];
const MORE_RESULTS_EXIST: u8 = 0x08;

/// The messages that a client sends before it waits.
#[derive(Default)]
pub(super) struct Flight {
    pub(super) bytes: Vec<u8>,
    /// Empty if it only connects, or prepares or closes statements.
    pub(super) statements: Vec<String>,
    awaited: Vec<Awaited>,
}

enum Awaited {
    ReadyForQuery,
    Packet,
    Prepared(String),
    Results,
}

impl Flight {
    /// A MySQL server speaks first.
    pub(super) fn greeting() -> Self {
        Self {
            awaited: vec![Awaited::Packet],
            ..Self::default()
        }
    }
}

/// The state of one connection without TLS or a password.
pub(super) struct Session {
    kind: Kind,
    /// Texts by statement name or ID.
    prepared: HashMap<Vec<u8>, String>,
}

impl Session {
    pub(super) fn new(kind: Kind) -> Self {
        Self {
            kind,
            prepared: HashMap::new(),
        }
    }

    /// Returns `None` unless the bytes are whole messages.
    pub(super) fn flight(&mut self, bytes: &[u8]) -> Option<Flight> {
        let mut flight = Flight {
            bytes: bytes.to_vec(),
            ..Flight::default()
        };
        let mut rest = bytes;
        while !rest.is_empty() {
            match self.kind {
                Kind::Postgres => self.add_message(&mut flight, message(&mut rest)?),
                Kind::MariaDb => self.add_packet(&mut flight, packet(&mut rest)?),
            }
        }
        Some(flight)
    }

    fn add_message(&mut self, flight: &mut Flight, (tag, body): (u8, &[u8])) {
        let string = |index| body.split(|byte| *byte == 0).nth(index).unwrap();
        match tag {
            b'P' => drop(self.prepared.insert(string(0).to_vec(), text(string(1)))),
            b'B' => flight.statements.push(self.prepared[string(1)].clone()),
            b'Q' => flight.statements.extend(
                text(string(0))
                    .split(';')
                    .filter_map(|sql| self.resolve(sql.trim())),
            ),
            _ => {}
        }
        if matches!(tag, 0 | b'Q' | b'S') {
            flight.awaited.push(Awaited::ReadyForQuery);
        }
    }

    /// Returns the text that a statement of a simple query runs, if any.
    fn resolve(&mut self, sql: &str) -> Option<String> {
        let name = |rest: &str| rest.split(['(', ' ']).next().unwrap().as_bytes().to_vec();
        match sql.split_once(' ') {
            Some(("PREPARE", rest)) => {
                self.prepared
                    .insert(name(rest), rest.split_once(" AS ")?.1.to_owned());
                None
            }
            Some(("EXECUTE", rest)) => Some(self.prepared[&name(rest)].clone()),
            _ => (!sql.is_empty()).then(|| sql.to_owned()),
        }
    }

    fn add_packet(&self, flight: &mut Flight, (sequence, body): (u8, &[u8])) {
        let awaited = match (sequence, body) {
            (0, [command, ..]) if UNANSWERED.contains(command) => return,
            (0, [COM_STMT_PREPARE, sql @ ..]) => Awaited::Prepared(text(sql)),
            (0, [COM_QUERY, sql @ ..]) => {
                flight.statements.push(text(sql));
                Awaited::Results
            }
            (0, [COM_STMT_EXECUTE, rest @ ..]) => {
                flight.statements.push(self.prepared[&rest[..4]].clone());
                Awaited::Results
            }
            _ => Awaited::Packet,
        };
        flight.awaited.push(awaited);
    }

    pub(super) fn is_answered(&mut self, flight: &Flight, mut response: &[u8]) -> bool {
        flight
            .awaited
            .iter()
            .all(|awaited| self.skip(awaited, &mut response).is_some())
    }

    fn skip(&mut self, awaited: &Awaited, response: &mut &[u8]) -> Option<()> {
        match awaited {
            Awaited::ReadyForQuery => while message(response)?.0 != b'Z' {},
            Awaited::Packet => _ = packet(response)?,
            Awaited::Results => while skip_result(response)? & MORE_RESULTS_EXIST != 0 {},
            Awaited::Prepared(sql) => {
                if let [0, body @ ..] = packet(response)?.1 {
                    self.prepared.insert(body[..4].to_vec(), sql.clone());
                    let [columns, parameters] = [4, 6].map(|at| u16::from_le_bytes([body[at], body[at + 1]]));
                    for _ in 0..columns + parameters {
                        packet(response)?;
                    }
                }
            }
        }
        Some(())
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Takes a PostgreSQL message's tag and body. The startup message has no tag, and gets 0.
fn message<'a>(bytes: &mut &'a [u8]) -> Option<(u8, &'a [u8])> {
    let tag = *bytes.first()?;
    bytes.split_off(..usize::from(tag != 0))?;
    let length = u32::from_be_bytes(bytes.split_off(..4)?.try_into().ok()?);
    Some((tag, bytes.split_off(..length as usize - 4)?))
}

/// Takes a MySQL packet's sequence number and body.
fn packet<'a>(bytes: &mut &'a [u8]) -> Option<(u8, &'a [u8])> {
    let header = bytes.split_off(..4)?;
    let length = u32::from_le_bytes([header[0], header[1], header[2], 0]);
    Some((header[3], bytes.split_off(..length as usize)?))
}

/// Takes the result of one MySQL statement, and returns the low byte of the server's status.
fn skip_result(bytes: &mut &[u8]) -> Option<u8> {
    const OK: u8 = 0x00;
    const END: u8 = 0xfe;
    const ERROR: u8 = 0xff;
    let mut last = packet(bytes)?.1;
    if last[0] != OK {
        while !matches!(last[0], END | ERROR) {
            last = packet(bytes)?.1;
        }
    }
    if last[0] == ERROR {
        return Some(0);
    }
    // The status follows two integers of variable length.
    let after = |at: usize| match last[at] {
        0xfc => at + 3,
        0xfd => at + 4,
        0xfe => at + 9,
        _ => at + 1,
    };
    Some(last[after(after(1))])
}
