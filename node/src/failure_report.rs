//! Renders errors and explains error codes for API clients. The rendering is in `oms-proto`, because the command line
//! uses it too.

use oms_core::{ErrorCode, Failure, codes};
use oms_proto::v1::{ErrorExplanation, ErrorInfo, FailureReport, GetErrorExplanationRequest, LocalizedText};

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
    let advice = advice(&error, &request.project);
    Ok(ErrorExplanation {
        title: code.title().to_owned(),
        cause: code.cause().to_owned(),
        action: advice.en,
        title_zh: code.title_zh().to_owned(),
        action_zh: advice.zh,
        report: has_error.then(|| render(&error)),
    })
}

/// The advice for an error. Where a wrapped cause has advice, the wrapping code's is left out: the actions replace it.
fn advice(error: &ErrorInfo, project: &str) -> LocalizedText {
    let whole = error.advice(project).unwrap_or_default();
    let wrapper = ErrorInfo {
        message: String::new(),
        ..error.clone()
    };
    let own = wrapper.advice(project).unwrap_or_default();
    let of_cause = |whole: &str, own: &str| {
        let rest = whole.strip_suffix(own).map(str::trim_end);
        rest.filter(|rest| !rest.is_empty()).unwrap_or(whole).to_owned()
    };
    LocalizedText {
        en: of_cause(&whole.en, &own.en),
        zh: of_cause(&whole.zh, &own.zh),
    }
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
            let found = advice(&error, "");
            assert_eq!(found.en, cause.action());
            assert_eq!(found.zh, cause.action_zh());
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
