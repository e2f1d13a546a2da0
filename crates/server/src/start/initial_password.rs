//! The superuser's first password, for a node at which nobody can log in to set it, as in a container.
//!
//! It is set whenever no role has a password, and not only with the first catalog: a start that was refused for the lack of one has
//! made that already.

use super::{DEFAULT_DATABASE, DEFAULT_USER, QUORUM_PAUSE, is_temporary};
use sql::ddl::scram;
use sql::instance::{Instance, StartupParams};
use std::path::Path;
use std::sync::Arc;

/// Nodes that start together all set it, and get in each other's way.
const MAX_TRIES: usize = 10;

/// The file is not read once a role has a password, so it may be removed then.
pub async fn set(instance: &Arc<Instance>, file: &Path) -> Result<(), String> {
    let mut tries = 0;
    while !instance.has_login_with_password() {
        let text = std::fs::read_to_string(file).map_err(|error| error.to_string())?;
        let password = text.lines().next().filter(|line| !line.is_empty());
        tries += 1;
        match alter_role(instance, password.ok_or("its first line is empty")?).await {
            Err(error) if is_temporary(&error) && tries < MAX_TRIES => {
                tokio::time::sleep(QUORUM_PAUSE).await;
            }
            ended => return ended.map_err(|error| error.to_string()),
        }
    }
    Ok(())
}

async fn alter_role(instance: &Arc<Instance>, password: &str) -> types::Result<()> {
    // So the statement has no password, and nothing that needs quoting.
    let salt: [u8; scram::SALT_BYTES] = rand::random();
    let verifier = scram::verifier(password, &salt, scram::ITERATIONS)?;
    let statement = format!("ALTER ROLE {DEFAULT_USER} PASSWORD '{verifier}'");
    let connecting = instance.connect(StartupParams {
        user: DEFAULT_USER.to_owned(),
        database: DEFAULT_DATABASE.to_owned(),
        ..StartupParams::default()
    });
    let mut session = connecting.await?;
    let mut query = session.simple(&statement);
    while let Some(response) = session.next_simple(&mut query).await {
        response?;
    }
    Ok(())
}
