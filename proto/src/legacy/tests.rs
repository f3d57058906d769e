use super::*;

/// Each line has a code, a reason or `-`, and a message as a release sends it.
const RELEASED: &str = include_str!("released.txt");

fn decode(code: Code, message: &str) -> Rejection {
    v1::Error { code: code.number(), message: message.to_owned(), ..Default::default() }.rejection()
}

#[test]
fn released_messages_yield_their_reasons_and_keep_their_text() {
    let mut messages = Vec::new();
    for line in RELEASED.lines().filter(|line| !line.starts_with('#')) {
        let [code, reason, message] = line.splitn(3, ' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
        let code = Code::ALL.iter().find(|known| known.name() == code).expect("a code");
        let rejection = decode(*code, message);
        assert_eq!(rejection.class.reason().map_or("-".to_owned(), |found| format!("{found:?}")), reason, "{line}");
        assert_eq!(rejection.to_string(), message);
        messages.push(message);
    }
    for (_, ending) in ENDINGS {
        assert!(messages.iter().any(|message| ends_with(message, ending)), "no release sends {ending:?}");
    }
}

#[test]
fn list_of_classes_yields_unknown_class() {
    let known_classes = vec!["STANDARD".to_owned()];
    let error =
        v1::Error { code: Code::InvalidArgument.number(), message: "no".into(), known_classes, ..Default::default() };
    assert_eq!(error.rejection().class, Reason::UnknownClass.into());
}

#[test]
fn place_and_remedy_are_recovered() {
    let expected = |problem| Rejection::new(Code::Exists, problem);
    assert_eq!(decode(Code::Exists, "/a;b exists; remove it"), expected("exists").of("/a;b").remedy("remove it"));
    assert_eq!(decode(Code::Exists, "ino_42: taken"), expected("taken").at("ino_42"));
    assert_eq!(decode(Code::Exists, "ino_42:/a: taken"), expected("taken").at("ino_42:/a"));
    assert_eq!(decode(Code::Exists, ""), expected("already exists"));
}

#[test]
fn unrecognized_message_keeps_text_without_reason() {
    for message in ["/", "/ ", "/: ", "; ", "ino_", "ino_: ; ; ", "#", "123", "/ü: ü; ü", "\0 \n"] {
        let rejection = decode(Code::NotPermitted, message);
        assert_eq!((rejection.class.reason(), rejection.to_string().as_str()), (None, message));
    }
}

#[test]
fn job_note_is_parsed_only_if_flag_is_absent() {
    let job = |blocked, note: &str| v1::Job { blocked, note: note.to_owned(), ..Default::default() };
    let released = "waits because repair is paused: ashlar admin job resume repair";
    assert_eq!(job(None, released).blocker(), Some(released));
    assert_eq!(job(None, "3 blocks are left").blocker(), None);
    assert_eq!(job(Some(false), released).blocker(), None);
    assert_eq!(job(Some(true), "repair is paused").blocker(), Some("repair is paused"));
}

#[test]
fn gateway_name_is_parsed_only_if_remedy_is_absent() {
    let server = "the HDFS gateway on a (10.0.0.1:9820)".to_owned();
    let report = v1::ServerReport { server, ..Default::default() };
    assert!(report.gateway_remedy().contains("hdfs.key"));
    assert_eq!(v1::ServerReport { remedy: Some("wait".to_owned()), ..report }.gateway_remedy(), "wait");
    assert!(v1::ServerReport::default().gateway_remedy().contains("secrets.key"));
}
