//! The refusals that concern the cluster, its datanodes, jobs and policies.

subject! {
    cluster:
    NotFormatted = 0 => Code::Busy,
        ("the cluster is not formatted yet"), remedy ("retry after the first leader has formatted it");
    AlreadyFormatted = 1 { 0 cluster: ClusterId } => Code::Exists,
        ("this cluster is already formatted as {cluster}"), remedy ("a second cluster needs its own directories");
    StorageTaken = 34 { 0 storage: StorageId, 1 owner: NodeId } => Code::InvalidArgument,
        ("{storage} belongs to {owner}"),
        remedy ("only one datanode can serve a disk: remove the disk, or its copy, from the other");
    BadNode = 35 { 0 storages: u32, 1 text: u32 } => Code::InvalidArgument,
        ("a datanode must have 1 to {storages} distinct storages, and host, address and rack of at most {text} bytes");
    UnknownNode = 108 { 0 node: NodeId } => Code::NotFound,
        ("there is no datanode {}", node.get()), remedy ("see ashlar admin report");
    LastInService = 109 { 0 node: NodeId } => Code::InvalidArgument,
        ("datanode {} is the last one in service and cannot be decommissioned", node.get()),
        remedy ("add another one first");
    NotDecommissioned = 253 { 0 node: NodeId } => Code::InvalidArgument,
        ("datanode {} is not decommissioned", node.get()), remedy ("run ashlar admin decommission first");
    UnknownJob = 240 { 0 job: JobId } => Code::NotFound, ("there is no {job}"), remedy ("see ashlar admin job ls");
    JobEnded = 241 { 0 job: JobId } => Code::InvalidArgument,
        ("{job} has already ended"), remedy ("see ashlar admin job show {}", job.get());
    JobUnderWay = 242 { 0 job: JobId, 1 kind: String } => Code::Exists,
        ("{job} is a {kind} that is in progress"), remedy ("wait for it, or cancel it");
    TooManyJobs = 243 { 0 limit: u32 } => Code::Busy,
        ("{limit} jobs are in progress"), remedy ("wait for one of them, or cancel one");
    JobNeverPauses = 244 { 0 job: JobId, 1 kind: String } => Code::NotSupported,
        ("{job} is a {kind}, which cannot be paused"), remedy ("cancel it, or let it finish");
    JobNeverStops = 245 { 0 job: JobId, 1 kind: String } => Code::NotSupported,
        ("{job} is a {kind}, which ends by itself and cannot be cancelled");
    JobOfService = 246 { 0 kind: String } => Code::InvalidArgument,
        ("a {kind} cannot be started directly"), remedy ("change the service state of the datanode");
    BadBalance = 247 { 0 threshold_permille: u32, 1 bandwidth: ByteSize } => Code::InvalidArgument,
        ("invalid balance threshold ({threshold_permille} per mille) or bandwidth ({bandwidth} per second)"),
        remedy ("choose 0.1% to 100%, and 1MiB or more");
    BadPolicy = 248 { 0 policy: String, 1 reason: String } => Code::InvalidArgument,
        ("invalid value for {policy}: {reason}");
    /// Returned only at cluster level 4 or higher.
    InodeNumbersExhausted = 400 => Code::NoSpace,
        ("the cluster has used all its inode numbers"), remedy ("copy the data to a new cluster");
}
