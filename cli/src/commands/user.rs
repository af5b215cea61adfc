//! `omsnode user` and `omsnode department`: manage users, their roles and their departments.

use std::io::IsTerminal as _;

use clap::Subcommand;
use oms_proto::v1::{
    CreateUserRequest, DeleteUserRequest, DepartmentRequest, GetIdentityRequest, ListDepartmentsRequest,
    ListUsersRequest, Role, SetPasswordRequest, UpdateUserRequest, User,
};

use crate::{
    client::Context,
    confirm::confirm,
    error::CliError,
    exit::Exit,
    named::one_of,
    output::TimeFormatter,
    password::{PasswordArgs, ask},
};

#[derive(Subcommand, Debug)]
pub(crate) enum UserCommand {
    /// Create a user. From the first one on, which must be root, every call needs an identity
    ///
    /// Without a password option, the password comes from OMSNODE_NEW_PASSWORD, else from a question on the terminal.
    Create {
        /// Letters, digits and _.@-
        name: String,
        /// What the user may do
        #[arg(long, value_parser = one_of(Role::NAMES, Role::from_name))]
        role: Role,
        /// The department; without this, your own
        #[arg(long)]
        department: Option<String>,
        /// A mail address
        #[arg(long)]
        email: Option<String>,
        /// Free text
        #[arg(long)]
        remarks: Option<String>,
        #[command(flatten)]
        password: PasswordArgs,
    },
    /// List users
    #[command(visible_alias = "ls")]
    List,
    /// Show who the cluster takes you for
    Whoami,
    /// Change a user's role, department, mail address or remarks
    Update {
        /// The user
        name: String,
        /// What the user may do
        #[arg(long, value_parser = one_of(Role::NAMES, Role::from_name))]
        role: Option<Role>,
        /// The department; the user's projects stay in theirs
        #[arg(long)]
        department: Option<String>,
        /// A mail address
        #[arg(long)]
        email: Option<String>,
        /// Free text
        #[arg(long)]
        remarks: Option<String>,
    },
    /// Set a password, which lifts its lock and ends the user's logins
    ///
    /// Without a password option, the password comes from OMSNODE_NEW_PASSWORD, else from a question on the terminal.
    Password {
        /// The user; without this, you
        name: Option<String>,
        /// For your own: take the old one from this environment variable, instead of asking
        #[arg(long, value_name = "VAR")]
        old_password_env: Option<String>,
        #[command(flatten)]
        password: PasswordArgs,
    },
    /// Delete a user and revoke the user's keys; projects and data sources stay in their department
    Delete {
        /// The user
        name: String,
    },
}

#[derive(Subcommand, Debug)]
pub(crate) enum DepartmentCommand {
    /// Create a department
    Create {
        /// Its name
        name: String,
    },
    /// List departments
    #[command(visible_alias = "ls")]
    List,
    /// Delete a department that has no users, projects and data sources
    Delete {
        /// Its name
        name: String,
    },
}

fn user_text(user: &User) -> String {
    format!(
        "{} is {} in the department {}",
        user.name,
        user.role().name(),
        user.department
    )
}

pub(crate) async fn run(command: UserCommand, context: &Context) -> Result<Exit, CliError> {
    let (mut client, out) = (context.access().await?, &context.out);
    match command {
        UserCommand::Create {
            name,
            role,
            department,
            email,
            remarks,
            password,
        } => {
            let user = User {
                name,
                role: role as i32,
                department: department.unwrap_or_default(),
                email: email.unwrap_or_default(),
                remarks: remarks.unwrap_or_default(),
                ..User::default()
            };
            let request = CreateUserRequest {
                user: Some(user),
                password: password.new_for_user(context).await?,
            };
            let user = client
                .create_user(request)
                .await
                .map_err(context.failed())?
                .into_inner();
            out.done(
                &user,
                &format!(
                    "{}, and logs in with `omsnode login {}`",
                    user_text(&user),
                    user.name
                ),
            )?;
        }
        UserCommand::List => {
            let (list, human) = (
                client
                    .list_users(ListUsersRequest {})
                    .await
                    .map_err(context.failed())?
                    .into_inner(),
                TimeFormatter::now(),
            );
            let rows = list.users.iter().map(|user| {
                let locked = if user.locked_until_ms > human.earlier(Default::default()) {
                    format!("ends {}", human.ahead(user.locked_until_ms))
                } else {
                    String::new()
                };
                [
                    user.name.clone(),
                    user.role().name().to_owned(),
                    user.department.clone(),
                    locked,
                    user.email.clone(),
                    user.remarks.clone(),
                ]
            });
            out.list(
                &list,
                ["NAME", "ROLE", "DEPARTMENT", "LOCK", "EMAIL", "REMARKS"],
                rows,
                "there are no users; `omsnode user create NAME --role root` makes the first",
            )?;
        }
        UserCommand::Whoami => {
            let user = client
                .get_identity(GetIdentityRequest {})
                .await
                .map_err(context.failed())?
                .into_inner();
            out.done(&user, &user_text(&user))?;
        }
        UserCommand::Update {
            name,
            role,
            department,
            email,
            remarks,
        } => {
            let request = UpdateUserRequest {
                name,
                role: role.unwrap_or_default() as i32,
                department,
                email,
                remarks,
            };
            let user = client
                .update_user(request)
                .await
                .map_err(context.failed())?
                .into_inner();
            out.done(&user, &user_text(&user))?;
        }
        UserCommand::Password {
            name,
            old_password_env,
            password,
        } => {
            let caller = client
                .get_identity(GetIdentityRequest {})
                .await
                .map_err(context.failed())?
                .into_inner();
            let old_password = match (
                name.as_ref().is_none_or(|name| *name == caller.name),
                old_password_env,
            ) {
                (_, Some(variable)) => std::env::var(&variable)
                    .map_err(|e| CliError::Usage(format!("--old-password-env {variable}: {e}")))?,
                (true, None) if std::io::stdin().is_terminal() => ask("Old password: ", context).await?,
                (true, None) => {
                    return Err(CliError::Usage(
                        "your own password needs the old one: use --old-password-env VAR".to_owned(),
                    ));
                }
                (false, None) => String::new(),
            };
            let request = SetPasswordRequest {
                name: name.unwrap_or_default(),
                password: password.new_for_user(context).await?,
                old_password,
            };
            let user = client
                .set_password(request)
                .await
                .map_err(context.failed())?
                .into_inner();
            out.done(
                &user,
                &format!("{} has the new password, and must log in again", user.name),
            )?;
        }
        UserCommand::Delete { name } => {
            confirm(
                context,
                &format!("The user {name} is deleted, and the user's tokens and certificates are revoked"),
                &name,
            )
            .await?;
            client
                .delete_user(DeleteUserRequest { name: name.clone() })
                .await
                .map_err(context.failed())?;
            out.done(
                &serde_json::json!({ "deleted": name }),
                &format!("user {name} is deleted"),
            )?;
        }
    }
    Ok(Exit::Ok)
}

pub(crate) async fn department(command: DepartmentCommand, context: &Context) -> Result<Exit, CliError> {
    let mut client = context.access().await?;
    let list = match command {
        DepartmentCommand::Create { name } => client.create_department(DepartmentRequest { name }).await,
        DepartmentCommand::List => client.list_departments(ListDepartmentsRequest {}).await,
        DepartmentCommand::Delete { name } => client.delete_department(DepartmentRequest { name }).await,
    };
    let list = list.map_err(context.failed())?.into_inner();
    context.out.list(
        &list,
        ["DEPARTMENT"],
        list.departments.iter().map(|name| [name.clone()]),
        "",
    )?;
    Ok(Exit::Ok)
}
