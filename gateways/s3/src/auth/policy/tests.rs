use proptest::prelude::*;

use super::action::ActionModifiers;
use super::*;

const BUCKET: &str = "photos";
const ANN: PolicyRequester = PolicyRequester::User(1001);
const BOB: PolicyRequester = PolicyRequester::User(1002);

fn parse(text: &str) -> Result<Policy, PolicyError> {
    Policy::parse(text, BUCKET, |name| (name == "ann").then_some(1001))
}

/// Returns the JSON text of a policy with one statement.
fn policy_text(effect: &str, principal: &str, action: &str, resource: &str, condition: &str) -> String {
    format!(
        r#"{{"Version": "2012-10-17", "Statement": [{{"Sid": "s", "Effect": "{effect}", "Principal": {principal},
        "Action": {action}, "Resource": {resource}, "Condition": {condition}}}]}}"#
    )
}

fn facts() -> RequestFacts {
    RequestFacts {
        source: Some("192.0.2.7".parse().expect("valid address")),
        tls: Some(1.3),
        ..RequestFacts::default()
    }
}

fn decide(policy: &str, requester: PolicyRequester, action: &str, resource: &str) -> PolicyDecision {
    parse(policy).expect("valid policy").decide(requester, &[action.to_owned()], resource, &facts())
}

#[test]
fn statement_matches_principal_action_and_resource() {
    use PolicyDecision::{Allowed, NoMatch};
    let all_objects = r#""arn:aws:s3:::photos/*""#;
    for (principal, action, resource, requester, request_action, target, decision) in [
        (r#""*""#, r#""s3:GetObject""#, all_objects, PolicyRequester::Anonymous, "s3:GetObject", "photos/a/b", Allowed),
        (r#"{"AWS": "*"}"#, r#""s3:*""#, all_objects, PolicyRequester::Anonymous, "s3:PutObject", "photos/a", Allowed),
        (r#""*""#, r#""s3:GetObject""#, all_objects, ANN, "s3:PutObject", "photos/a", NoMatch),
        (r#""*""#, r#""s3:GetObject""#, all_objects, ANN, "s3:GetObject", "photos", NoMatch),
        (r#""*""#, r#""S3:getobj*""#, all_objects, ANN, "s3:GetObjectTagging", "photos/a", Allowed),
        (r#""*""#, r#""*""#, r#""*""#, ANN, "s3:ListBucket", "photos", Allowed),
        (
            r#""*""#,
            r#""s3:GetObject""#,
            r#""arn:aws:s3:::photos/a/?.jpg""#,
            ANN,
            "s3:GetObject",
            "photos/a/1.jpg",
            Allowed,
        ),
        (
            r#""*""#,
            r#""s3:GetObject""#,
            r#""arn:aws:s3:::photos/a/?.jpg""#,
            ANN,
            "s3:GetObject",
            "photos/a/12.jpg",
            NoMatch,
        ),
        (
            r#""*""#,
            r#"["s3:PutObject", "s3:GetObject"]"#,
            r#""arn:aws:s3::*:photos/*""#,
            BOB,
            "s3:GetObject",
            "photos/x",
            Allowed,
        ),
        (r#"{"AWS": "1001"}"#, r#""s3:*""#, all_objects, ANN, "s3:GetObject", "photos/a", Allowed),
        (r#"{"AWS": "1001"}"#, r#""s3:*""#, all_objects, BOB, "s3:GetObject", "photos/a", NoMatch),
        (
            r#"{"AWS": "1001"}"#,
            r#""s3:*""#,
            all_objects,
            PolicyRequester::Anonymous,
            "s3:GetObject",
            "photos/a",
            NoMatch,
        ),
        (r#"{"AWS": ["arn:aws:iam:::user/ann"]}"#, r#""s3:*""#, all_objects, ANN, "s3:GetObject", "photos/a", Allowed),
        (r#"{"AWS": "arn:aws:iam::1002:root"}"#, r#""s3:*""#, all_objects, BOB, "s3:GetObject", "photos/a", Allowed),
        (
            r#"{"AWS": "arn:aws:iam::1002:user/staff/1002"}"#,
            r#""s3:*""#,
            all_objects,
            BOB,
            "s3:GetObject",
            "photos/a",
            Allowed,
        ),
        (r#"{"CanonicalUser": "1002"}"#, r#""s3:*""#, all_objects, BOB, "s3:GetObject", "photos/a", Allowed),
    ] {
        let policy = policy_text("Allow", principal, action, resource, "{}");
        assert_eq!(
            decide(&policy, requester, request_action, target),
            decision,
            "{policy} {requester:?} {request_action} {target}"
        );
    }
}

#[test]
fn deny_overrides_allow() {
    let policy = r#"{"Statement": [
        {"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": ["arn:aws:s3:::photos", "arn:aws:s3:::photos/*"]},
        {"Effect": "Deny", "NotPrincipal": {"AWS": "1001"}, "NotAction": "s3:GetObject", "NotResource": "arn:aws:s3:::photos/open/*"}]}"#;
    for (requester, action, resource, decision) in [
        (ANN, "s3:PutObject", "photos/a", PolicyDecision::Allowed),
        (BOB, "s3:PutObject", "photos/a", PolicyDecision::Denied),
        (PolicyRequester::Anonymous, "s3:PutObject", "photos/a", PolicyDecision::Denied),
        (BOB, "s3:GetObject", "photos/a", PolicyDecision::Allowed),
        (BOB, "s3:PutObject", "photos/open/a", PolicyDecision::Allowed),
    ] {
        assert_eq!(decide(policy, requester, action, resource), decision, "{requester:?} {action} {resource}");
    }
    let put_actions = actions("PutObject", ActionModifiers { tags: true, ..ActionModifiers::default() });
    let allow_policy = parse(&policy_text("Allow", r#""*""#, r#""s3:PutObject""#, r#""arn:aws:s3:::photos/*""#, "{}"))
        .expect("valid policy");
    assert_eq!(
        allow_policy.decide(ANN, &put_actions, "photos/a", &facts()),
        PolicyDecision::NoMatch,
        "every action must be allowed"
    );
}

#[test]
fn version_needs_own_grant_and_inherits_denial() {
    let read_actions = actions("GetObject", ActionModifiers { version: true, ..ActionModifiers::default() });
    for (effect, action, decision) in [
        ("Allow", "s3:GetObjectVersion", PolicyDecision::Allowed),
        ("Allow", "s3:GetObject", PolicyDecision::NoMatch),
        ("Deny", "s3:GetObjectVersion", PolicyDecision::Denied),
        ("Deny", "s3:GetObject", PolicyDecision::Denied),
        ("Deny", "s3:GetObjectTagging", PolicyDecision::NoMatch),
    ] {
        let policy = policy_text(effect, r#""*""#, &format!("{action:?}"), r#""arn:aws:s3:::photos/*""#, "{}");
        let actual = parse(&policy).expect("valid policy").decide(ANN, &read_actions, "photos/a", &facts());
        assert_eq!(actual, decision, "{effect} {action}");
    }
}

#[test]
fn condition_operators_evaluate_correctly() {
    let facts = RequestFacts {
        creates_object: None,
        source: Some("::ffff:192.0.2.7".parse().expect("valid address")),
        query: vec![("prefix".to_owned(), "home/ann/".to_owned()), ("max-keys".to_owned(), "10".to_owned())],
        headers: vec![
            ("referer".to_owned(), "https://Example.com/x".to_owned()),
            ("x-amz-copy-source".to_owned(), "photos/public/a".to_owned()),
        ],
        user: Some("ann".to_owned()),
        groups: Vec::new(),
        signature: Some(Signature { auth_type: "REST-HEADER", version: "AWS4-HMAC-SHA256", age: Some(1500.0) }),
        // 2026-01-01T00:00:00Z
        now: 1_767_225_600.0,
        new_tags: vec![("Team".to_owned(), "data".to_owned()), ("cost".to_owned(), "1".to_owned())],
        key_arns: Vec::new(),
        tags: vec![("open".to_owned(), "yes".to_owned())],
        tls: None,
    };
    for (condition, holds) in [
        (r#"{"IpAddress": {"aws:SourceIp": ["198.51.100.0/24", "192.0.2.0/24"]}}"#, true),
        (r#"{"NotIpAddress": {"aws:SourceIp": "192.0.2.7"}}"#, false),
        (r#"{"IpAddress": {"AWS:sourceip": "2001:db8::/32"}}"#, false),
        (r#"{"Bool": {"aws:SecureTransport": "false"}}"#, true),
        (r#"{"Bool": {"aws:SecureTransport": true}}"#, false),
        (r#"{"StringEquals": {"s3:prefix": ["x", "home/ann/"]}}"#, true),
        (r#"{"StringEquals": {"s3:prefix": "home/*"}}"#, false),
        (r#"{"StringLike": {"s3:prefix": "home/*"}}"#, true),
        (r#"{"StringNotLike": {"s3:prefix": "home/*"}}"#, false),
        (r#"{"StringNotEquals": {"s3:prefix": ["x", "home/ann/"]}}"#, false),
        (r#"{"StringEqualsIgnoreCase": {"aws:Referer": "HTTPS://example.COM/x"}}"#, true),
        (r#"{"NumericLessThanEquals": {"s3:max-keys": 10}}"#, true),
        (r#"{"NumericLessThan": {"s3:max-keys": "10"}}"#, false),
        (r#"{"NumericGreaterThan": {"s3:max-keys": "9"}}"#, true),
        // There is no delimiter.
        (r#"{"StringEquals": {"s3:delimiter": "/"}}"#, false),
        (r#"{"StringNotEquals": {"s3:delimiter": "/"}}"#, true),
        (r#"{"StringEqualsIfExists": {"s3:delimiter": "/"}}"#, true),
        (r#"{"StringEqualsIfExists": {"s3:prefix": "/"}}"#, false),
        (r#"{"Null": {"s3:delimiter": "true"}}"#, true),
        (r#"{"Null": {"s3:prefix": "true"}}"#, false),
        (r#"{"Null": {"s3:prefix": "true", "s3:delimiter": "true"}}"#, false),
        (r#"{"StringLike": {"s3:prefix": "*"}, "Bool": {"aws:SecureTransport": "true"}}"#, false),
        (r#"{"StringEquals": {"aws:username": "ann", "aws:userid": 1001}}"#, true),
        (r#"{"StringLike": {"s3:prefix": "home/${aws:username}/*"}}"#, true),
        (r#"{"StringNotEquals": {"s3:prefix": "home/${aws:username}/"}}"#, false),
        (r#"{"StringNotEquals": {"s3:prefix": "home/${s3:delimiter}/"}}"#, false),
        (r#"{"ArnLike": {"aws:PrincipalArn": "arn:aws:iam::1001:user/a*"}}"#, true),
        (r#"{"ArnNotEquals": {"aws:PrincipalArn": "arn:aws:iam::1001:user/ann"}}"#, false),
        (r#"{"DateGreaterThan": {"aws:CurrentTime": "2025-12-31T23:59:59Z"}}"#, true),
        (r#"{"DateLessThan": {"aws:CurrentTime": "2026-01-01"}}"#, false),
        (r#"{"DateLessThanEquals": {"aws:EpochTime": "1767225600"}}"#, true),
        (r#"{"StringEquals": {"s3:authType": "REST-HEADER", "s3:signatureversion": "AWS4-HMAC-SHA256"}}"#, true),
        (r#"{"NumericGreaterThan": {"s3:signatureAge": 600000}}"#, false),
        // There is no TLS.
        (r#"{"NumericLessThan": {"s3:TlsVersion": 1.2}}"#, false),
        (r#"{"NumericLessThanIfExists": {"s3:TlsVersion": "1.2"}}"#, true),
        (r#"{"StringLike": {"s3:x-amz-copy-source": "photos/public/*"}}"#, true),
        (r#"{"Null": {"s3:if-none-match": "false"}}"#, false),
        (r#"{"StringEquals": {"s3:ExistingObjectTag/open": "yes"}}"#, true),
        (r#"{"StringEquals": {"s3:ExistingObjectTag/closed": "yes"}}"#, false),
        (r#"{"StringEquals": {"s3:RequestObjectTag/team": "data"}}"#, true),
        (r#"{"ForAllValues:StringEquals": {"s3:RequestObjectTagKeys": ["Team", "cost", "x"]}}"#, true),
        (r#"{"ForAllValues:StringEquals": {"s3:RequestObjectTagKeys": "Team"}}"#, false),
        (r#"{"ForAnyValue:StringEquals": {"s3:RequestObjectTagKeys": "Team"}}"#, true),
        (r#"{"ForAnyValue:StringLike": {"s3:RequestObjectTagKeys": "x*"}}"#, false),
    ] {
        let policy = parse(&policy_text("Allow", r#""*""#, r#""s3:*""#, r#""arn:aws:s3:::photos""#, condition));
        let decision = policy.expect("valid policy").decide(ANN, &["s3:ListBucket".to_owned()], BUCKET, &facts);
        assert_eq!(decision == PolicyDecision::Allowed, holds, "{condition}");
    }
}

/// The policy gives each user a home prefix. An anonymous request has no user name to substitute.
#[test]
fn unresolved_variable_fails_closed() {
    use PolicyDecision::{Allowed, Denied, NoMatch};
    let home = r#""arn:aws:s3:::photos/${aws:username}/*""#;
    let ann_facts = RequestFacts { user: Some("ann".to_owned()), ..facts() };
    for (effect, field, requester, key, decision) in [
        ("Allow", "Resource", ANN, "photos/ann/a", Allowed),
        ("Allow", "Resource", ANN, "photos/bob/a", NoMatch),
        ("Allow", "Resource", PolicyRequester::Anonymous, "photos/ann/a", NoMatch),
        ("Deny", "Resource", PolicyRequester::Anonymous, "photos/ann/a", NoMatch),
        ("Deny", "NotResource", ANN, "photos/ann/a", NoMatch),
        ("Deny", "NotResource", ANN, "photos/bob/a", Denied),
        ("Deny", "NotResource", PolicyRequester::Anonymous, "photos/ann/a", Denied),
        ("Allow", "NotResource", PolicyRequester::Anonymous, "photos/ann/a", NoMatch),
    ] {
        let policy = policy_text(effect, r#""*""#, r#""s3:GetObject""#, home, "{}")
            .replace("\"Resource\"", &format!("{field:?}"));
        let actual =
            parse(&policy).expect("valid policy").decide(requester, &["s3:GetObject".to_owned()], key, &ann_facts);
        assert_eq!(actual, decision, "{effect} {field} {requester:?} {key}");
    }
}

#[test]
fn unsupported_policy_elements_are_rejected() {
    let any_principal = r#""*""#;
    let get = r#""s3:GetObject""#;
    let arn = r#""arn:aws:s3:::photos/*""#;
    let invalid_policies = [
        "",
        "{}",
        "[]",
        "null",
        r#"{"Statement": []}"#,
        r#"{"Version": "2020-01-01", "Statement": []}"#,
        r#"{"Statement": [{"Effect": "Allow"}]}"#,
        r#"{"Statement": {"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::photos", "Else": 1}}"#,
        r#"{"Statement": {"Effect": "Deny", "Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::photos"}}"#,
        r#"{"Statement": {"Effect": "Allow", "NotPrincipal": {"AWS": "1"}, "Action": "s3:*", "Resource": "arn:aws:s3:::photos"}}"#,
        r#"{"Statement": {"Effect": "Allow", "Principal": "*", "Action": "s3:*", "NotAction": "s3:*", "Resource": "arn:aws:s3:::photos"}}"#,
        &policy_text("Permit", any_principal, get, arn, "{}"),
        &policy_text("Allow", r#"{"AWS": "nobody"}"#, get, arn, "{}"),
        &policy_text("Allow", r#"{"AWS": []}"#, get, arn, "{}"),
        &policy_text("Allow", r#"{"AWS": "arn:aws:iam:::user/nobody"}"#, get, arn, "{}"),
        &policy_text("Allow", r#"{"AWS": "arn:aws:iam::7:user/ann"}"#, get, arn, "{}"),
        &policy_text("Allow", r#"{"AWS": "arn:aws:sts::1001:assumed-role/x/y"}"#, get, arn, "{}"),
        &policy_text("Allow", r#"{"Service": "cloudtrail.amazonaws.com"}"#, get, arn, "{}"),
        &policy_text("Allow", r#""1001""#, get, arn, "{}"),
        &policy_text("Allow", any_principal, r#""s3:GetObjct""#, arn, "{}"),
        &policy_text("Allow", any_principal, r#""ec2:*""#, arn, "{}"),
        &policy_text("Allow", any_principal, "[]", arn, "{}"),
        &policy_text("Allow", any_principal, get, r#""arn:aws:s3:::other/*""#, "{}"),
        &policy_text("Allow", any_principal, get, r#""arn:aws:s3:::photos2""#, "{}"),
        &policy_text("Allow", any_principal, get, r#""arn:aws:s3:us-east-1::photos/*""#, "{}"),
        &policy_text("Allow", any_principal, get, r#""photos/*""#, "{}"),
        &policy_text("Allow", any_principal, get, r#""arn:aws:s3:::photos/${aws:PrincipalOrgID}/*""#, "{}"),
        &policy_text("Allow", any_principal, get, arn, r#"{"StringLike": {"s3:prefix": "${x}"}}"#),
        &policy_text("Allow", any_principal, get, arn, r#"{"StringEquals": {"aws:PrincipalOrgID": "o-1"}}"#),
        &policy_text("Allow", any_principal, get, arn, r#"{"StringEquals": {"s3:ExistingObjectTag/": "x"}}"#),
        &policy_text("Allow", any_principal, get, arn, r#"{"StringEquals": {"s3:RequestObjectTagKeys": "x"}}"#),
        &policy_text("Allow", any_principal, get, arn, r#"{"ForSomeValues:StringEquals": {"s3:prefix": "x"}}"#),
        &policy_text("Allow", any_principal, get, arn, r#"{"DateLessThan": {"aws:CurrentTime": "tomorrow"}}"#),
        &policy_text("Allow", any_principal, get, arn, r#"{"NumericEquals": {"s3:max-keys": "NaN"}}"#),
        &policy_text("Allow", any_principal, get, arn, r#"{"StringSame": {"s3:prefix": "x"}}"#),
        &policy_text("Allow", any_principal, get, arn, r#"{"StringEquals": {"s3:prefix": []}}"#),
        &policy_text(
            "Allow",
            any_principal,
            get,
            arn,
            r#"{"StringEquals": {"s3:prefix": "a"}, "StringEquals": {"s3:prefix": "b"}}"#,
        ),
        &policy_text("Allow", any_principal, get, arn, r#"{"StringEquals": {"aws:SourceIp": "192.0.2.7"}}"#),
        &policy_text("Allow", any_principal, get, arn, r#"{"IpAddress": {"aws:SourceIp": "192.0.2.0/99"}}"#),
        &policy_text("Allow", any_principal, get, arn, r#"{"IpAddress": {"s3:prefix": "192.0.2.7"}}"#),
        &policy_text("Allow", any_principal, get, arn, r#"{"Bool": {"aws:SecureTransport": "perhaps"}}"#),
        &policy_text("Allow", any_principal, get, arn, r#"{"NumericEquals": {"s3:max-keys": "ten"}}"#),
        &policy_text("Allow", any_principal, get, arn, r#"{"NullIfExists": {"s3:max-keys": "true"}}"#),
        &"[".repeat(10_000),
        &" ".repeat(20_481),
    ];
    for text in invalid_policies {
        assert!(parse(text).is_err(), "{text}");
    }
    parse(&policy_text("Allow", any_principal, get, arn, "{}")).expect("the unmodified policy is valid");
    let legacy_policy = policy_text("Allow", any_principal, get, r#""arn:aws:s3:::photos/${x}""#, "{}")
        .replace("2012-10-17", "2008-10-17");
    assert_eq!(
        decide(&legacy_policy, ANN, "s3:GetObject", "photos/${x}"),
        PolicyDecision::Allowed,
        "version 2008-10-17 has no variables"
    );
}

#[test]
fn policy_is_public_unless_limited_to_users_or_networks() {
    let get = r#""s3:GetObject""#;
    let arn = r#""arn:aws:s3:::photos/*""#;
    for (effect, principal, condition, public) in [
        ("Allow", r#""*""#, "{}", true),
        ("Deny", r#""*""#, "{}", false),
        ("Allow", r#"{"AWS": "1001"}"#, "{}", false),
        ("Allow", r#"{"AWS": ["1001", "*"]}"#, "{}", true),
        ("Allow", r#""*""#, r#"{"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}}"#, false),
        ("Allow", r#""*""#, r#"{"IpAddress": {"aws:SourceIp": ["192.0.2.0/24", "0.0.0.0/0"]}}"#, true),
        ("Allow", r#""*""#, r#"{"IpAddressIfExists": {"aws:SourceIp": "192.0.2.0/24"}}"#, true),
        ("Allow", r#""*""#, r#"{"NotIpAddress": {"aws:SourceIp": "192.0.2.0/24"}}"#, true),
        ("Allow", r#""*""#, r#"{"StringLike": {"aws:Referer": "https://example.com/*"}}"#, true),
    ] {
        let policy = parse(&policy_text(effect, principal, get, arn, condition)).expect("valid policy");
        assert_eq!(policy.is_public(), public, "{effect} {principal} {condition}");
    }
}

/// A simplified statement: whether it allows, a uid (0 for everyone), an action and a resource.
type ModelStatement = (bool, u32, &'static str, &'static str);

fn statements() -> impl Strategy<Value = Vec<ModelStatement>> {
    let actions = prop_oneof![Just("s3:GetObject"), Just("s3:PutObject"), Just("s3:*"), Just("s3:Get*")];
    let resources = prop_oneof![Just("photos"), Just("photos/*"), Just("photos/a*"), Just("photos*")];
    proptest::collection::vec((any::<bool>(), 0_u32..3, actions, resources), 1..6)
}

proptest! {
    /// Compares the evaluation with a direct implementation for simplified statements.
    #[test]
    fn decisions_match_reference_model(
        statements in statements(), uid in 1_u32..3, action in 0_usize..2, resource in 0_usize..3,
    ) {
        let action = ["s3:GetObject", "s3:PutObject"][action];
        let resource = ["photos", "photos/abc", "photos/x"][resource];
        let text: Vec<String> = statements.iter().map(|(allow, uid, action, resource)| {
            let effect = if *allow { "Allow" } else { "Deny" };
            let principal = if *uid == 0 { r#""*""#.to_owned() } else { format!(r#"{{"AWS": "{uid}"}}"#) };
            format!(r#"{{"Effect": "{effect}", "Principal": {principal}, "Action": "{action}", "Resource": "arn:aws:s3:::{resource}"}}"#)
        }).collect();
        let policy = parse(&format!(r#"{{"Statement": [{}]}}"#, text.join(","))).expect("valid policy");
        let matches = |pattern: &str, text: &str| match pattern.strip_suffix('*') {
            Some(head) => text.starts_with(head),
            None => pattern == text,
        };
        let has_match = |is_allow: bool| statements.iter().any(|(allow, principal, actions, resources)| {
            *allow == is_allow && (*principal == 0 || *principal == uid) && matches(actions, action) && matches(resources, resource)
        });
        let expected = match (has_match(false), has_match(true)) {
            (true, _) => PolicyDecision::Denied,
            (false, true) => PolicyDecision::Allowed,
            (false, false) => PolicyDecision::NoMatch,
        };
        prop_assert_eq!(policy.decide(PolicyRequester::User(uid), &[action.to_owned()], resource, &facts()), expected);
    }

    #[test]
    fn malformed_policy_never_panics(text in ".{0,200}", offset in 0_usize..300, insertion in "[\"{}:,*a-z0]{0,3}") {
        let _ = parse(&text);
        let mut mutated = policy_text("Allow", r#""*""#, r#""s3:*""#, r#""arn:aws:s3:::photos/*""#, r#"{"Null": {"s3:prefix": "true"}}"#);
        let offset = offset.min(mutated.len());
        if mutated.is_char_boundary(offset) {
            mutated.insert_str(offset, &insertion);
        }
        let _ = parse(&mutated);
    }
}
