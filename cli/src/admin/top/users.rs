//! `ashlar admin top --users`: shows the busiest users and their clients.

use client::{ClientActivity, UserActivity};
use serde::Serialize;
use types::Printable;

use crate::base::accounts;
use crate::base::exit::CliError;
use crate::base::output::{Align, CommandOutput, SizeFormat, Table, count, thousands};

/// The numbers of users, and of clients of each, that fit on a screen.
const MAX_USERS: usize = 15;
const MAX_CLIENTS: usize = 3;

/// One update of the display, and its `--json` output, whose keys are a stable interface.
#[derive(Debug, Serialize)]
pub(super) struct UsersScreen {
    users: Vec<UserActivity>,
}

impl UsersScreen {
    pub(super) fn new(mut users: Vec<UserActivity>) -> Self {
        users.iter_mut().for_each(|user| user.name = user.name.take().or_else(|| accounts::user_name(user.uid)));
        Self { users }
    }

    pub(super) fn print(&self, out: &mut CommandOutput) -> Result<(), CliError> {
        use Align::{Left, Right};
        out.line(format!("{} in the last seconds", count(self.users.len() as u64, "user", "users")))?;
        let mut table = Table::new(&[Left, Right, Right, Right, Right, Right, Left]);
        table.row(["USER", "REQUESTS/s", "LOAD", "WAITING", "WRITTEN/s", "CLIENTS", "BUSIEST CLIENTS"]);
        for user in self.users.iter().take(MAX_USERS) {
            let mut clients = user.clients.iter().take(MAX_CLIENTS).map(describe);
            table.row([
                Printable::new(&user.label()).to_string(),
                rate(user.requests),
                format!("{:.0}%", user.load * 100.0),
                thousands(user.waiting.round() as u64),
                SizeFormat::Human.show(user.written_bytes.round() as u64),
                thousands(user.client_count.into()),
                clients.next().unwrap_or_default(),
            ]);
            clients.for_each(|client| table.row(std::iter::repeat_n(String::new(), 6).chain([client])));
        }
        table.print(out)
    }
}

fn rate(per_second: f64) -> String {
    if per_second < 10.0 { format!("{per_second:.1}") } else { thousands(per_second.round() as u64) }
}

fn describe(client: &ClientActivity) -> String {
    let description =
        client.description.as_ref().map_or_else(String::new, |text| format!(" ({})", Printable::new(text)));
    format!("{}{description}: {}/s", client.address, rate(client.requests))
}
