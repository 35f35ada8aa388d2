import Bench
import LocalCluster
import ManagementClient
import ManagementFormat
import Primitives

/// Each node's Raft state for the load's queue. The nodes are queried only when a browser requests the state.
actor RaftReadings {
    private static let path = ["warren", "raft", "/", LocalLoad.queue]
    /// Browser tabs share a reading that is younger than this.
    private static let cacheDuration = Interval.milliseconds(40)
    /// How long a browser's request waits for a node. A later answer is used for the next request.
    private static let waitLimit = Interval.milliseconds(100)
    private static let maxAnswerAge = Interval.seconds(2)

    private let cluster: Cluster
    private var answers: [Int: (body: JSON, time: Instant)] = [:]
    /// When each unanswered request began. A node has at most one.
    private var requestStartTimes: [Int: Instant] = [:]
    /// The queue's members as last reported, for when no node answers.
    private var lastMembers: JSON?
    private var archive = FailoverArchive()
    private var isReadingFailovers = false
    private var nextQueueDeclaration = Instant.zero

    init(_ cluster: Cluster) { self.cluster = cluster }

    static func read(_ node: ClusterNode) async throws(ManagementFailure) -> JSON {
        try await node.client(timeout: 2).get(path, query: "local=true").withoutHosts
    }

    func refresh() async {
        let now = Instant.now()
        for node in cluster.members where requestStartTimes[node.number] == nil && node.state == .running {
            if let answer = answers[node.number], now - answer.time < RaftReadings.cacheDuration { continue }
            requestStartTimes[node.number] = now
            Task { await fetchReading(node) }
        }
        while requestStartTimes.values.contains(where: { $0 <= now && Instant.now() - $0 < RaftReadings.waitLimit }) {
            guard (try? await Task.sleep(for: .milliseconds(4))) != nil else { return }
        }
    }

    private func fetchReading(_ node: ClusterNode) async {
        defer { requestStartTimes[node.number] = nil }
        do {
            let body = try await RaftReadings.read(node)
            answers[node.number] = (body, Instant.now())
        } catch {
            answers[node.number] = nil
            guard case .refused(404, _) = error, Instant.now() >= nextQueueDeclaration else { return }
            nextQueueDeclaration = .distantFuture
            Task {
                try? await LocalLoad(cluster).declareQueue()
                nextQueueDeclaration = Instant.now() + .seconds(2)
            }
        }
    }

    /// Joins the latest answers into one of the same form. The nodes share this machine's clock.
    func merged(for condition: ClusterCondition) -> (raft: JSON, failovers: [JSON]) {
        var raft: [String: JSON] = [
            "queue": .string(LocalLoad.queue), "vhost": "/",
            "members": lastMembers ?? .array(condition.nodes.map { .string($0.node.name) }),
        ]
        var readings: [(state: RaftState.Node, json: JSON)] = []
        var leader: (node: ClusterNode, term: UInt64)?
        for (node, state) in condition.nodes {
            guard state == .running, let answer = answers[node.number],
                Instant.now() - answer.time < RaftReadings.maxAnswerAge, case .object(let members) = answer.body,
                let json = members["nodes"]?.array?.first, let reading = try? json.decoded(as: RaftState.Node.self)
            else {
                answers[node.number] = nil
                continue
            }
            let term = reading.replica?.term ?? 0
            let isNewestLeader = reading.replica?.role == "leader" && term > leader?.term ?? 0
            if isNewestLeader { leader = (node, term) }
            if isNewestLeader || readings.isEmpty { raft.merge(members) { $1 } }
            readings.append((reading, json))
        }
        if !readings.isEmpty { lastMembers = raft["members"] }
        raft["nodes"] = .array(readings.map(\.json))
        // Asking only once there is a leader keeps the request from slowing an election down.
        if let leader, !isReadingFailovers, archive.isDue(after: readings.map(\.state), at: .now()) {
            isReadingFailovers = true
            Task { await readFailovers(from: leader.node) }
        }
        return (.object(raft), archive.failovers.map(\.json))
    }

    private func readFailovers(from node: ClusterNode) async {
        let answer = try? await node.client(timeout: 3).get(RaftReadings.path + ["failovers"]).withoutHosts
        for timeline in answer?.array ?? [] { archive.add(timeline) }
        isReadingFailovers = false
    }
}

extension JSON {
    /// Shortens `warren-1@127.0.0.1` to `warren-1`, the name in the page's actions, in all texts of an answer.
    fileprivate var withoutHosts: JSON {
        switch self {
        case .array(let elements): return .array(elements.map(\.withoutHosts))
        case .object(let members): return .object(members.mapValues(\.withoutHosts))
        case .string(let text) where text.utf8.contains(UInt8(ascii: "@")):
            let parts = text.split(separator: "@", omittingEmptySubsequences: false)
            let textAfterHosts = parts.dropFirst().map { $0.drop { $0.isLetter || $0.isNumber || ".-_".contains($0) } }
            return .string(String(parts[0]) + textAfterHosts.joined())
        default: return self
        }
    }
}
