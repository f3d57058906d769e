//! Validation errors of policies.

/// The maximum size of a policy in bytes, as in S3.
pub(crate) const MAX_POLICY_SIZE: usize = 20 << 10;

/// The maximum size of a session policy in bytes, which every request carries in its token. Amazon allows 2048.
pub(crate) const MAX_SESSION_POLICY_SIZE: usize = 4 << 10;

/// The syntax of a resource ARN, for error messages.
pub(crate) const ARN: &str = "arn:<partition>:s3:::<bucket>[/<key>]";

/// The reason why a policy is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PolicyError {
    #[error("the policy is longer than {MAX_POLICY_SIZE} bytes")]
    TooLong,
    #[error("the session policy is longer than {MAX_SESSION_POLICY_SIZE} bytes")]
    SessionTooLong,
    #[error("only the policy of a bucket can have a Principal or a NotPrincipal")]
    SessionPrincipal,
    #[error("the resource {0:?} is not supported; use {ARN}")]
    SessionResource(String),
    #[error("the policy cannot be parsed: {0}")]
    Json(String),
    #[error("unknown version {0:?}; use \"2012-10-17\"")]
    Version(String),
    #[error("the policy has no statement")]
    NoStatement,
    #[error("a statement needs exactly one of {0} and {1}, and a value for it")]
    OneOf(&'static str, &'static str),
    #[error(
        "unknown principal {0:?}; use \"*\", a numeric user id, arn:aws:iam:::user/<name> or arn:aws:iam:::group/<name>"
    )]
    Principal(String),
    #[error("an Allow statement cannot have a NotPrincipal")]
    AllowsNotPrincipal,
    #[error("unknown action {0:?}")]
    Action(String),
    #[error("the resource {0:?} does not belong to this bucket; use {ARN}")]
    Resource(String),
    #[error(
        "the action {0:?} applies to no resource of its statement, so nothing would be denied; objects are <bucket>/*"
    )]
    DeniesNothing(String),
    #[error("{0:?} is too long, or has an unknown variable; an example of a valid one is ${{aws:username}}")]
    Variable(String),
    #[error("the condition key {0:?} is not supported")]
    ConditionKey(String),
    #[error("the condition {0} on {1} is not supported, or its value has the wrong type")]
    Condition(String, String),
    #[error("the condition on {0} has no value")]
    NoValue(String),
}
