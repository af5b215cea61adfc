//! Renders errors and explains error codes for API clients. The rendering is in `oms-proto`, because the command line
//! uses it too.

use oms_core::{ErrorCode, Failure, codes};
use oms_proto::v1::{ErrorExplanation, ErrorInfo, FailureReport, GetErrorExplanationRequest};

/// Renders an error as one sentence in English and in Chinese.
pub(crate) fn render(error: &ErrorInfo) -> FailureReport {
    error.report()
}

/// Explains a code, and renders the error of the request if it has one.
pub(crate) fn explain(request: GetErrorExplanationRequest) -> Result<ErrorExplanation, Failure> {
    let Some(code) = ErrorCode::find(&request.code) else {
        let message = format!("{:?} is no error code of this release", request.code);
        return Err(Failure::new(codes::api::NOT_FOUND, message));
    };
    let has_error = request.error.is_some();
    let error = ErrorInfo {
        code: code.as_str().to_owned(),
        ..request.error.unwrap_or_default()
    };
    let advice = error.cause_advice(&request.project).unwrap_or_default();
    Ok(ErrorExplanation {
        title: code.title().to_owned(),
        cause: code.cause().to_owned(),
        action: advice.en,
        title_zh: code.title_zh().to_owned(),
        action_zh: advice.zh,
        report: has_error.then(|| render(&error)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrapped_cause_has_its_own_advice_only() {
        let cause = codes::dst::PRIVILEGE_MISSING;
        for wrapper in [
            codes::api::ADDITION_FAILED,
            codes::apply::DDL_UNDECIDED,
            codes::apply::TABLE_NOT_STREAMING,
        ] {
            let error = ErrorInfo {
                code: wrapper.as_str().to_owned(),
                message: format!("{}: denied", cause.as_str()),
                ..Default::default()
            };
            let request = GetErrorExplanationRequest {
                code: error.code.clone(),
                error: Some(error),
                ..Default::default()
            };
            let explanation = explain(request).unwrap();
            assert_eq!(explanation.action, cause.action());
            assert_eq!(explanation.action_zh, cause.action_zh());
        }
    }

    #[test]
    fn a_code_alone_is_explained_as_in_the_catalogue() {
        let code = codes::apply::ROW_MISSING;
        let request = GetErrorExplanationRequest {
            code: code.as_str().to_lowercase(),
            ..Default::default()
        };
        let explanation = explain(request).unwrap();
        assert_eq!(explanation.action, code.action());
        assert_eq!(explanation.action_zh, code.action_zh());
        assert_eq!(explanation.report, None);
        assert!(explain(GetErrorExplanationRequest::default()).is_err());
    }
}
