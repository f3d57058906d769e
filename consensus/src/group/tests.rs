use super::*;

fn member(node: u64) -> GroupMember {
    GroupMember { node, address: String::new(), disk: Some(DiskId::from_bytes([node as u8; 16])) }
}

/// A member that has no role left is removed permanently.
#[test]
fn member_without_any_role_is_removed() {
    let group = Group::founding(vec![member(1), member(2), member(3)]);
    let joint =
        ConfState { voters: vec![3, 1], voters_outgoing: vec![2, 1, 3], auto_leave: true, ..ConfState::default() };
    let joint = group.after(8, joint, vec![]);
    assert_eq!((&joint.voters, &joint.outgoing, joint.changed), (&vec![1, 3], &vec![1, 2, 3], 8));
    assert_eq!(joint.members, group.members, "an outgoing voter must remain a member");
    assert!(joint.votes(1) && !joint.votes(2));
    let moved_member = GroupMember { address: "127.0.0.1:3".to_owned(), ..member(3) };
    let after_removal =
        joint.after(9, ConfState { voters: vec![1, 3], ..ConfState::default() }, vec![moved_member.clone()]);
    assert_eq!((after_removal.members, after_removal.removed), (vec![member(1), moved_member], vec![2]));
}

/// Later versions must be able to read these golden bytes. Malformed entries are rejected.
#[test]
fn add_entry_encoding_is_stable() {
    let group = Group::founding(vec![member(1)]);
    let new_member = GroupMember { address: "127.0.0.1:2".to_owned(), ..member(2) };
    let change = group.propose(1, &MembershipChange::Add(new_member.clone())).expect("the change is valid");
    let bytes = change.write_to_bytes().expect("encodes");
    let members = [&b"\x81\x83\x02\x6b127.0.0.1:2\x50"[..], &[2; 16]].concat();
    let golden = [&b"\x12\x04\x08\x02\x10\x02\x1a"[..], &[members.len() as u8], &members].concat();
    assert_eq!(bytes, golden);
    assert_eq!(read(&bytes).map(|(_, members)| members), Some(vec![new_member]));
    assert_eq!(read(&[]).map(|(change, members)| (change.changes.len(), members)), Some((0, vec![])));
    assert!(read(&bytes[..bytes.len() - 1]).is_none());
    assert!(read(b"\x1a\x01\xff").is_none());
}
