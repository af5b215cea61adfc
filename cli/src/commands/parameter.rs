//! `omsnode parameter`: lists and sets cluster parameters.

use clap::Subcommand;
use oms_proto::v1::{ListParametersRequest, ParameterValue, SetParametersRequest};

use crate::{client::Context, error::CliError, exit::Exit};

#[derive(Subcommand, Debug)]
pub(crate) enum ParameterCommand {
    /// List the parameters with their values
    #[command(visible_alias = "ls")]
    List,
    /// Change parameters, all or none; that takes effect at once
    Set {
        /// A parameter and its number; NAME= is the default
        #[arg(required = true, value_name = "NAME=VALUE", value_parser = assignment)]
        values: Vec<ParameterValue>,
    },
}

fn assignment(text: &str) -> Result<ParameterValue, String> {
    let (name, value) = text.split_once('=').ok_or("not NAME=VALUE")?;
    let value = Some(value.trim())
        .filter(|value| !value.is_empty())
        .map(str::parse)
        .transpose()
        .map_err(|_| "the value is not a whole number")?;
    Ok(ParameterValue {
        name: name.trim().to_owned(),
        value,
    })
}

pub(crate) async fn run(command: ParameterCommand, context: &Context) -> Result<Exit, CliError> {
    let mut client = context.operations().await?;
    let list = match command {
        ParameterCommand::List => client
            .list_parameters(ListParametersRequest {})
            .await
            .map_err(context.failed())?
            .into_inner(),
        ParameterCommand::Set { values } => {
            let mut list = client
                .set_parameters(SetParametersRequest {
                    values: values.clone(),
                })
                .await
                .map_err(context.failed())?
                .into_inner();
            list.parameters
                .retain(|parameter| values.iter().any(|value| value.name == parameter.name));
            list
        }
    };
    let rows = list.parameters.iter().map(|p| {
        [
            p.name.clone(),
            p.value.to_string(),
            p.default_value.to_string(),
            format!("{} to {}", p.least, p.most),
            p.description.clone(),
        ]
    });
    context.out.list(
        &list,
        ["NAME", "VALUE>", "DEFAULT>", "RANGE", "MEANING"],
        rows,
        "",
    )?;
    Ok(Exit::Ok)
}
