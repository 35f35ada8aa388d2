import ArgumentParser
import ManagementClient
import ManagementFormat
import QuorumQueue

/// The options that select messages of a queue. All that are given must hold.
struct SelectionOptions: ParsableArguments {
    enum State: String, ExpressibleByArgument, CaseIterable {
        case ready, delayed, unacknowledged, parked
    }

    /// The IDs must fit into a URL.
    private static let idLimit = 1_000
    private static let knownReasons = DeathReason.allCases.map(\.name)
    static let fieldHelp = "Write tenant or [x-name] for a header, p.message_id for a property and m.body for the body."

    // The criteria are arrays so that a repeat can be refused. The parser would keep only the last value.
    @Option(
        name: .customLong("where"),
        help: ArgumentHelp(
            "An SQL condition, such as \"tenant = 'acme'\". \(SelectionOptions.fieldHelp)", valueName: "sql"))
    private var filters: [String] = []

    @Option(help: "Text that the body contains.")
    private var text: [String] = []

    @Option(help: ArgumentHelp("IDs, as 'warren queue browse' shows them. Can be repeated.", valueName: "id[,id…]"))
    var id: [String] = []

    @Option(name: .customLong("state"), help: "The state of the messages. The default is ready.")
    private var states: [State] = []

    @Flag(help: "The same as --state parked.")
    var parked = false

    @Option(
        name: .customLong("origin"), help: ArgumentHelp("Dead letters that came from this queue.", valueName: "queue"))
    private var origins: [String] = []

    @Option(help: "Dead letters with this reason: rejected, expired, maxlen or delivery_limit.")
    private var reason: [String] = []

    @Flag(
        inversion: .prefixedNo,
        help: "Take the origin and the reason from a dead letter's first death, not from its last failure.")
    var firstDeath = false

    @Option(name: .customLong("count"), help: "At most this many messages, oldest first.")
    private var counts: [Int64] = []

    @Option(help: ArgumentHelp("Start after this ID.", valueName: "id"))
    var after: UInt64?

    @Option(help: ArgumentHelp("Stop after this ID. The default is the newest message.", valueName: "id"))
    var end: UInt64?

    @Flag(help: "All messages that the other options allow.")
    var all = false

    var filter: String? { filters.first }
    var state: State? { states.first }
    var origin: String? { origins.first }
    var count: Int64? { counts.first }
    var effectiveState: State { parked ? .parked : state ?? .ready }

    /// Whether the user has selected messages explicitly. A state or a range alone is not enough.
    var isExplicit: Bool { all || count != nil || !id.isEmpty || !conditions.isEmpty }

    private var conditions: [String: String] {
        ["filter": filter, "text": text.first, "origin": origin, "reason": reason.first].compactMapValues { $0 }
    }

    var ids: [Substring] { id.flatMap { $0.split { $0 == "," || $0.isWhitespace } } }

    func validate() throws {
        let optionCounts = [
            ("where", filters.count), ("text", text.count), ("state", states.count), ("origin", origins.count),
            ("reason", reason.count), ("count", counts.count),
        ]
        for (option, times) in optionCounts where times > 1 {
            throw ValidationError("Give --\(option) only once." + (option == "where" ? " Use AND or OR in it." : ""))
        }
        guard !parked || state ?? .parked == .parked else {
            throw ValidationError("Give either --parked or --state, but not both.")
        }
        guard !all || count == nil else { throw ValidationError("Give either --all or --count, but not both.") }
        guard count ?? 1 > 0 else { throw ValidationError("--count must be at least 1.") }
        // An unset shell variable must not select every message.
        guard !conditions.values.contains(""), filter?.allSatisfy(\.isWhitespace) != true, id.isEmpty == ids.isEmpty
        else { throw ValidationError("--where, --text, --id, --origin and --reason must not be empty.") }
        guard reason.allSatisfy({ Self.knownReasons.contains($0) }) else {
            throw ValidationError("--reason must be one of \(Self.knownReasons.joined(separator: ", ")).")
        }
        if let invalidID = ids.first(where: { UInt64($0) == nil }) {
            throw ValidationError("'\(invalidID)' is not an ID. Use the numbers that 'warren queue browse' shows.")
        }
        guard ids.count <= Self.idLimit else { throw ValidationError("--id takes at most \(Self.idLimit) IDs.") }
    }

    func validateChange() throws {
        guard effectiveState != .unacknowledged else {
            throw ValidationError("Unacknowledged messages cannot be changed while a consumer holds them.")
        }
        guard isExplicit else {
            throw ValidationError("Select messages with --id, --where, --text, --origin, --reason, --count or --all.")
        }
    }

    /// - Parameter defaultCount: applies without `--count`, `--all` and `--id`.
    func query(defaultCount: Int64? = nil) -> MessageQuery {
        var members = conditions.mapValues(JSON.string)
        members["state"] = .string(effectiveState.rawValue)
        if firstDeath { members["first_death"] = true }
        if !id.isEmpty { members["ids"] = .array(ids.map { .string(String($0)) }) }
        return MessageQuery(
            members, count: count ?? (all || !id.isEmpty ? nil : defaultCount), after: after?.description,
            end: end?.description)
    }
}
