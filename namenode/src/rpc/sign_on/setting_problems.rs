//! Finds settings of providers that are valid, but admit nobody or too many. Refusing them would stop a namenode after an upgrade.

use proto::v1;

use crate::settings::SignOnSettings;

pub(super) fn find(settings: &SignOnSettings) -> Vec<v1::RightsProblem> {
    let mut problems = Vec::new();
    let mut report = |what: String, remedy: &str| problems.push(v1::RightsProblem { what, remedy: remedy.to_owned() });
    for provider in settings.providers() {
        if provider
            .client_id
            .as_ref()
            .is_some_and(|id| !provider.audiences.is_empty() && !provider.audiences.contains(id))
        {
            report(
                format!(
                    "the audiences of provider {} lack its client_id, which is the audience of the tokens of ashlar login",
                    provider.name
                ),
                "add the client_id to audiences in [[namenode.oidc]]",
            );
        }
    }
    let Some(directory) = &settings.directory else { return problems };
    let creating = settings.providers().iter().filter(|provider| provider.create_users);
    let creating: Vec<&str> = creating.map(|provider| provider.name.as_str()).collect();
    match &directory.providers {
        None if creating.len() > 1 => report(
            format!(
                "each of the providers {} can claim any user of the directory that has not signed in",
                creating.join(", ")
            ),
            "set providers in [namenode.directory] to those whose names are the directory's",
        ),
        None => {}
        Some(names) => {
            for name in names.iter().filter(|name| !creating.contains(&name.as_str())) {
                report(
                    format!(
                        "[namenode.directory] admits the provider {name:?}, but none of this name has create_users"
                    ),
                    "correct providers in [namenode.directory], or set create_users",
                );
            }
        }
    }
    problems
}
