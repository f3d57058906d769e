//! Who may call each RPC method. A method without a line here is refused for everybody.

/// What a caller needs for a method.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Permission {
    /// Nothing yet: each operation of the stream is checked by itself, which gives its error a place to go.
    EachOperation,
    /// To be a user whom the kernel or a key names.
    User,
    /// To be uid 0, trusted, or in the supergroup.
    Superuser,
    /// To be a node or a gateway.
    Server,
    /// To be a datanode with a key, or whoever may be a namenode.
    Datanode,
    /// To have the key of the cluster, or to be trusted on this machine.
    Namenode,
    /// To have the key of an invitation.
    Invitation,
}

/// Returns what a caller needs for a method, which is named as in the request line.
pub(super) fn permission(method: &str) -> Option<Permission> {
    use Permission::{Datanode, EachOperation, Invitation, Namenode, Server, Superuser, User};
    Some(match method.strip_prefix("/ashlar.v1.")? {
        "Metadata/Stream" => EachOperation,

        "Admin/Status" | "Admin/Report" | "Admin/Policies" | "Admin/Jobs" | "Admin/Describe" | "Admin/Upgrade" => User,
        "Admin/Writable" | "Admin/ReportKeptWrites" | "Admin/ReportLostWrites" | "Admin/Classes" => User,
        // Only of what belongs to the user: the handler checks that.
        "Admin/Fsck" => User,
        "Admin/Audit" | "Admin/Examine" | "Admin/ExamineNetwork" | "Admin/Backup" => Superuser,
        "Admin/RaftTransfer" | "Admin/RaftAdd" | "Admin/RaftRemove" | "Admin/RaftSnapshot" => Superuser,
        "Admin/SetService" | "Admin/ForgetDatanode" | "Admin/Scrub" | "Admin/Balance" => Superuser,
        "Admin/SetPolicy" | "Admin/ControlJob" | "Admin/FinalizeUpgrade" | "Admin/Reclaim" => Superuser,
        "Admin/InviteNode" | "Admin/ExpelNode" | "Admin/CheckStop" | "Admin/Acknowledge" => Superuser,
        "Admin/ListSessions" | "Admin/EndSession" | "Admin/DrainVolume" => Superuser,
        "Admin/DefineClass" | "Admin/SetDefaultClass" | "Admin/ScrubStripes" => Superuser,

        "Admin/ReportCertificate" | "Admin/ReportGateway" => Server,
        "Datanodes/Register" | "Datanodes/Heartbeat" | "Datanodes/LocateStripe" => Datanode,
        "Datanodes/Join" => Invitation,
        "Raft/Send" | "Raft/ReadSnapshot" => Namenode,
        _ => return None,
    })
}
