/// The identity of a command of `matriarch`. The raw value is its name on the command line and on the control
/// socket.
///
/// The command line and the agent switch over these cases exhaustively, so the compiler lists what a new
/// command needs. A test checks that each case has one entry in `CommandTable`.
public enum CommandID: String, CaseIterable, Sendable {
    case status = "status"
    case explain = "explain"
    case failover = "failover"
    case quorumForce = "quorum force"
    case regionMove = "region move"
    case memberList = "member list"
    case memberRemove = "member remove"
    case memberPromoteVoter = "member promote-voter"
    case memberDemoteVoter = "member demote-voter"
    /// A request of the command line to the agent; no operator types it.
    case memberPreview = "member preview"
    case reinit = "reinit"
    case restart = "restart"
    case pause = "pause"
    case resume = "resume"
    case url = "url"
    case connect = "connect"
    case events = "events"
    case doctor = "doctor"
    case adopt = "adopt"
    case secretCreate = "secret create"
    case secretRotate = "secret rotate"
    case passwordRotate = "password rotate"
    case accessSet = "access set"
    case accessShow = "access show"
    case accessCheck = "access check"
    case accessReset = "access reset"
    case sessions = "sessions"
    case certificateAuthority = "certificate authority"
    /// A request of the command line to the agent, for the commands on roles and databases.
    case accountRequest = "account request"
    case configShow = "config show"
    case configSet = "config set"
    case configReset = "config reset"
    case userList = "user list"
    case userCreate = "user create"
    case userDrop = "user drop"
    case databaseList = "database list"
    case databaseCreate = "database create"
    case databaseDrop = "database drop"
    case attach = "attach"
    case detach = "detach"
}
