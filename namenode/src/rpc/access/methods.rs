//! The permission that each RPC method requires. A method that is not listed here is always refused.

/// The kind of caller that a method requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Permission {
    /// Any caller. Each operation on the stream is checked separately, so that a denial can be sent as its reply.
    EachOperation,
    /// A user identified by the kernel or by a key.
    User,
    /// A user, or a caller that has connected in order to sign in.
    SignIn,
    /// Uid 0, a trusted user, or a member of the supergroup.
    Superuser,
    /// A node or a gateway.
    Server,
    /// A datanode with its own key, or any caller that qualifies as a namenode.
    Datanode,
    /// A holder of the cluster key, or a trusted local user.
    Namenode,
    /// A holder of an invitation key.
    Invitation,
}

/// Returns the permission for a method, given as its HTTP path, or `None` if the method is unknown.
pub(super) fn permission(method: &str) -> Option<Permission> {
    use Permission::{Datanode, EachOperation, Invitation, Namenode, Server, SignIn, Superuser, User};
    Some(match method.strip_prefix("/ashlar.v1.")? {
        "Metadata/Stream" => EachOperation,

        "Admin/Status" | "Admin/Report" | "Admin/Policies" | "Admin/Jobs" | "Admin/Describe" | "Admin/Upgrade" => User,
        "Admin/Writable" | "Admin/ReportKeptWrites" | "Admin/ReportLostWrites" | "Admin/Classes" => User,
        // The handler restricts users to paths that they own.
        "Admin/Fsck" => User,
        "Admin/Audit" | "Admin/Examine" | "Admin/ExamineNetwork" | "Admin/Backup" => Superuser,
        "Admin/RaftTransfer" | "Admin/RaftAdd" | "Admin/RaftRemove" | "Admin/RaftSnapshot" => Superuser,
        "Admin/SetService" | "Admin/ForgetDatanode" | "Admin/Scrub" | "Admin/Balance" => Superuser,
        "Admin/SetPolicy" | "Admin/ControlJob" | "Admin/FinalizeUpgrade" | "Admin/Reclaim" => Superuser,
        "Admin/InviteNode" | "Admin/ExpelNode" | "Admin/CheckStop" | "Admin/Acknowledge" => Superuser,
        "Admin/ListSessions" | "Admin/EndSession" | "Admin/DrainVolume" | "Admin/Reencrypt" => Superuser,
        "Admin/DefineClass" | "Admin/SetDefaultClass" | "Admin/ScrubStripes" | "Admin/RewindTime" => Superuser,
        "Admin/ListNamedKeys" | "Admin/ChangeNamedKey" | "Admin/RewrapKeys" | "Admin/CountKeyUses" => Superuser,
        "Admin/ProbeKeys" | "Admin/ReloadKeys" | "Admin/ListKeyUses" | "Admin/PurgeState" => Superuser,
        "Admin/StoredUsage" | "Admin/Activity" => Superuser,

        "SignOn/Providers" | "SignOn/SignIn" | "SignOn/SignOut" | "SignOn/Identify" => SignIn,
        "SignOn/DescribeDirectory" | "SignOn/FindInDirectory" | "SignOn/SignOnStatus" => User,
        "SignOn/ImportAccounts" | "SignOn/ChangeAccount" => Superuser,

        "Admin/ReportCertificate" | "Admin/ReportGateway" => Server,
        "Datanodes/Register" | "Datanodes/Heartbeat" | "Datanodes/LocateStripe" => Datanode,
        "Datanodes/Join" => Invitation,
        "Raft/Send" | "Raft/ReadSnapshot" | "Raft/PrepareKeys" => Namenode,
        _ => return None,
    })
}
