import Gateway
import GatewayHost
import ManagementFormat
import NodeRuntime
import Primitives
import Topology

struct QueueScope {
    /// Lists only the queues that this user declared; nil for all users.
    let user: String?
    /// Only administrators can change the delay queue, so it is hidden from users who do not monitor the cluster.
    let includesDelayQueue: Bool
    let includesVirtualHost: (String, Topology) -> Bool

    init(for principal: Principal, user: String? = nil, vhost: String? = nil) {
        self.user = user
        includesDelayQueue = principal.isMonitorOrAdmin
        includesVirtualHost = { name, topology in
            vhost.map(name.hasSameBytes) ?? principal.sees(vhost: name, in: topology)
        }
    }
}

/// The queues that a list query selects, in its order. It reads only what the order depends on.
struct QueueSelection {
    /// The fields that need no statistics.
    private static let summaryFields: Set<[String]> = [["vhost"], ["state"], ["leader"]]

    private let view: NodeView
    private let topology: Topology
    /// The queues that match the name filter, out of `total`.
    private(set) var items: [QueueIndex.Item]
    let total: Int

    init(_ view: NodeView, _ query: ListQuery, _ scope: QueueScope) async throws {
        let topology = try await view.read { $0.topology }
        let isPageOfNames = query.page != nil && query.isInOrderOfNames
        var order: QueueIndex.Order = query.most.isEmpty ? .id : .nameThenID
        if isPageOfNames { order = query.sort == nil ? .virtualHostThenName : .nameThenVirtualHost }
        var visibleItems = await view.queueIndex.value(for: topology).items(by: order) {
            scope.includesVirtualHost($0, topology)
        }
        if !scope.includesDelayQueue { visibleItems.removeAll { $0.name == QueueRecord.delayQueueName } }
        if let user = scope.user {
            visibleItems.removeAll { topology.queue(group: $0.group)?.declaration.user.hasSameBytes(as: user) != true }
        }
        self.view = view
        self.topology = topology
        total = visibleItems.count
        items = query.page?.name.map { filter in visibleItems.filter { filter.matches($0.name) } } ?? visibleItems
        if isPageOfNames || query.sortFields.isEmpty {
            if query.isReversed { items.reverse() }
        } else if let ranks = try await ranks(by: query.sortFields) {
            items = items.sorted(byRanks: query.most.isEmpty ? ranks : ranks.mapValues { -$0 })
            if query.isReversed && query.most.isEmpty { items.reverse() }
        } else {
            items = try await sortedByValues(query)
        }
    }

    func records(of items: ArraySlice<QueueIndex.Item>) -> [QueueRecord] {
        items.compactMap { topology.queue(group: $0.group) }
    }

    /// Returns nil if the nodes cannot rank queues by these fields.
    private func ranks(by fields: [[String]]) async throws -> [GroupID: Double]? {
        let localNode = try await view.read { $0.nodeID }
        guard let request = QueueRanksRequest(fields: fields, asker: localNode) else { return nil }
        let needsPeers = fields.contains(["consumers"]) || !items.haveMember(localNode)
        // No node ranks a queue without a leader. Reading every queue does, but takes too long if there are many.
        if needsPeers, items.count < ScanLanes.minQueueCount, try await view.read({ $0.mayHaveLeaderlessQueues }) {
            return nil
        }
        let answers = needsPeers ? try await view.askAllNodes(request) : [try await request.answer(view)]
        return Dictionary(answers.joined().map { (GroupID($0.group), $0.value) }) { $0 + $1 }
    }

    /// Reads every queue, but keeps only the values to sort by.
    private func sortedByValues(_ query: ListQuery) async throws -> [QueueIndex.Item] {
        let fields = query.sortFields
        var reader = QueueReader(view, count: items.count)
        var values: [[JSON]] = []
        for batch in items.batches(of: NodeView.queueBatch) {
            if fields == [["name"]] {
                values += batch.map { [.string($0.name)] }
                continue
            }
            let queues =
                QueueSelection.summaryFields.isSuperset(of: fields)
                ? try await view.mapInTimeSlices(records(of: batch)) { QueueView(withoutStatistics: $0, $1) }
                : try await reader.describe(records(of: batch))
            values += queues.map { queue in fields.map { queue.value(at: $0) } }
        }
        return query.sorted(Array(values.indices), name: { items[$0].name }) { position, field in
            fields.firstIndex(of: field).map { values[position][$0] } ?? .null
        }.map { items[$0] }
    }
}
