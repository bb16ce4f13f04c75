//! The key `user`: the account under which a node's commands run.

use nix::unistd::{self, Uid};
use serde::{Deserialize, Serialize};

/// A user name or a uid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(untagged, expecting = "expected a user name or a numeric uid")]
pub enum User {
    Uid(u32),
    Name(String),
}

/// An entry of the user database, or a bare uid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    pub uid: u32,
    pub gid: u32,
    pub name: Option<String>,
}

impl User {
    /// Looks the user up. A uid without an entry gets the gid of the same number.
    ///
    /// # Errors
    /// An unknown name, or an invalid uid.
    pub fn account(&self) -> Result<Account, String> {
        let of = |user: unistd::User| Account {
            uid: user.uid.as_raw(),
            gid: user.gid.as_raw(),
            name: Some(user.name),
        };
        match self {
            User::Uid(u32::MAX) => Err(format!("`user`: {} is not a valid uid", u32::MAX)),
            User::Uid(uid) => {
                let entry = unistd::User::from_uid(Uid::from_raw(*uid)).ok().flatten();
                Ok(entry.map_or(Account { uid: *uid, gid: *uid, name: None }, of))
            }
            User::Name(name) => match (unistd::User::from_name(name), name.parse()) {
                (Ok(Some(user)), _) => Ok(of(user)),
                (_, Ok(uid)) => User::Uid(uid).account(),
                _ => Err(format!("`user`: no user called `{name}`; give another name, or a uid")),
            },
        }
    }

    /// Like [`User::account`], but a pack knows the account of its own host.
    pub fn account_in(&self, places: &crate::system::Places) -> Result<Account, String> {
        let packed = places
            .relocation
            .pack
            .as_ref()
            .and_then(|it| Account::deserialize(&it.listing.account).ok());
        packed.map_or_else(|| self.account(), Ok)
    }
}

#[cfg(test)]
mod tests {
    use crate::system::tests::parse;

    #[test]
    fn users_are_found_by_name_or_number() {
        let ids = |value: &str| {
            let account = parse(&format!("user = {value}")).unwrap().user.unwrap().account()?;
            Ok::<_, String>((account.uid, account.gid, account.name))
        };
        assert_eq!(ids("\"root\""), Ok((0, 0, Some("root".to_owned()))));
        assert_eq!(ids("0"), ids("\"root\""));
        assert_eq!(ids("\"54321\""), Ok((54321, 54321, None)));
        assert!(ids("\"no such user\"").unwrap_err().contains("`no such user`"));
        assert!(parse("user = -1").unwrap_err().to_string().contains("numeric uid"));
    }
}
