import Gateway
import GatewayHost
import History
import Hummingbird
import ManagementFormat
import Primitives
import Replication
import Topology

/// An object or a list of them, with the samples that its request asks for, if any.
enum SampledAnswer<Value: Encodable & Sendable>: ResponseEncodable, PreFilteredAnswer {
    case plain(Value)
    case sampled(JSON)

    var unqueried: (any Encodable)? { if case .plain(let value) = self { value } else { nil } }

    func encode(to encoder: any Encoder) throws {
        switch self {
        case .plain(let value): try value.encode(to: encoder)
        case .sampled(let value): try value.encode(to: encoder)
        }
    }
}

extension NodeView {
    /// The maximum number of samples per response. A long list gets fewer per statistic.
    private static let maxSamples = 100_000

    /// - Parameters:
    /// - vhosts: the virtual hosts that the response covers; nil for the whole cluster.
    /// - make: builds the response. It receives the list query and may apply it; see `PreFilteredAnswer`.
    func sampled<Value: Encodable & Sendable>(
        _ owner: SampledStatistic.Owner, for request: Request, vhosts: [String]? = nil,
        _ make: (ListQuery) async throws -> Value
    ) async throws -> SampledAnswer<Value> {
        var query = try ListQuery(request)
        let parameters = request.query
        let columns = query.columns
        let requestedStatistics = owner.statistics.compactMap { statistic in
            let name = statistic.family.rawValue
            let age = parameters["\(name)_age"[...]]
            let increment = parameters["\(name)_incr"[...]]
            return SampleRange(age: age.map { String($0) }, increment: increment.map { String($0) }).map {
                (statistic, $0)
            }
        }.filter { statistic, _ in statistic.isAmong(columns) }
        guard metricsHistory.isOn, !requestedStatistics.isEmpty else { return .plain(try await make(query)) }
        // Samples are looked up by name, so the columns are selected only after adding them.
        query.columns = []
        let value = try await make(query)
        let answer = try query.apply(to: value) ?? JSON(of: value)
        let page = query.page == nil ? nil : answer["items"]?.array
        let plain = page ?? answer.array ?? [answer]
        let isPadded = owner != .node && parameters[Queries.recordedSamples[...]] != "true"
        let items = try await add(requestedStatistics, to: plain, of: owner, vhosts: vhosts, isPadded: isPadded)
            .map { $0.narrowed(to: columns) }
        if page != nil { return .sampled(answer.setting("items", to: .array(items))) }
        return .sampled(answer.array == nil ? items[0] : .array(items))
    }

    /// - Parameter isPadded: all times of the range get a sample, with 0 where nothing is known, as in RabbitMQ.
    private func add(
        _ requestedStatistics: [(SampledStatistic, SampleRange)], to items: [JSON], of owner: SampledStatistic.Owner,
        vhosts: [String]?,
        isPadded: Bool
    ) async throws -> [JSON] {
        let history = await metricsHistory.history
        guard isPadded || history.times != nil, !items.isEmpty else { return items }
        let now = try await read { Int(clamping: $0.clusterMilliseconds(at: .now, WallClock()) / 1_000) }
        let timeSpan = history.times ?? now...now
        let limit = min(max(NodeView.maxSamples / (items.count * requestedStatistics.count), 1), SampleRange.maxSamples)
        // Nodes and connections are each reported by one node, so their samples do not depend on a majority.
        let ranges = isPadded || owner == .node || owner == .connection ? [] : Set(requestedStatistics.map(\.1))
        let allTimes = Set(ranges.flatMap { $0.times(within: timeSpan, limit: limit) })
        let timesWithoutMajority =
            allTimes.isEmpty ? [] : allTimes.subtracting(history.reportedByMajority(allTimes.sorted()))
        return zip(items, try await sources(of: items, owner, vhosts: vhosts, in: history)).map { item, source in
            guard let source else { return item }
            let first = min(max(timeSpan.lowerBound, source.began - ClusterHistory.interval), timeSpan.upperBound)
            let ownPoints = source.series.map(\.points)
            let queues = requestedStatistics.contains { $0.0.family == .lengths } ? source.queues?.map(\.points) : nil
            return requestedStatistics.reduce(item) { item, selection in
                let (statistic, range) = selection
                let isLength = statistic.family == .lengths
                var times =
                    isPadded
                    ? range.times(endingAt: isLength ? now : timeSpan.upperBound, roundsUp: isLength, limit: limit)
                    : range.times(within: first...timeSpan.upperBound, limit: limit)
                times.removeAll { timesWithoutMajority.contains($0) }
                if owner == .node { times = ownPoints[0].covered(times, slack: ClusterHistory.interval) }
                return statistic.add(
                    to: item, isLength ? queues ?? ownPoints : ownPoints, at: times,
                    endsWithPresent: isPadded && isLength)
            }
        }
    }

    /// The series whose sums are the samples of one item.
    private struct SampleSource {
        var series: [Series]
        /// For virtual hosts, the per-queue series from which the queue lengths are summed.
        var queues: [Series]?
        /// When the item was created, in seconds since 1970.
        var began = 0
    }

    /// Finds the time series of each item; nil for an item that no longer exists.
    private func sources(
        of items: [JSON], _ owner: SampledStatistic.Owner, vhosts: [String]?, in history: ClusterHistory
    ) async throws -> [SampleSource?] {
        let topology = try await read { $0.topology }
        var connections: [String: Extract] = [:]
        if owner == .connection {
            for answer in try await askAllNodes(
                ConnectionHistoryRequest(names: items.compactMap { $0["name"]?.string }))
            {
                connections[answer.node] = try? Extract(decoding: Bytes([UInt8](answer.extract)))
            }
        }
        func source(of vhosts: [String]) -> SampleSource {
            SampleSource(
                series: vhosts.map { history[.virtualHost(Bytes($0))] },
                queues: vhosts.flatMap { topology.queues(vhost: $0) }.map { history[.queue($0.group)] })
        }
        return items.map { item in
            let name = item["name"]?.string ?? ""
            let vhost = item["vhost"]?.string ?? ""
            switch owner {
            case .cluster: return vhosts.map(source) ?? SampleSource(series: [history[.cluster]])
            case .virtualHost: return source(of: [name])
            case .exchange: return SampleSource(series: [history[.exchange(vhost: Bytes(vhost), name: Bytes(name))]])
            case .node:
                return item["id"]?.integer.map { SampleSource(series: [history[.node(NodeID(UInt16(clamping: $0)))]]) }
            case .queue:
                return topology.queue(name, vhost: vhost).map {
                    SampleSource(
                        series: [history[.queue($0.group)]], began: Int(clamping: $0.createdAt.milliseconds / 1_000))
                }
            case .connection:
                return connections[item["node"]?.string ?? ""].map {
                    SampleSource(
                        series: [$0.series[.connection(name)] ?? Series()],
                        began: Int(item["connected_at"]?.integer ?? 0) / 1_000)
                }
            }
        }
    }
}

extension SampledStatistic {
    /// Whether `columns` selects this statistic's `…_details` field.
    fileprivate func isAmong(_ columns: [[String]]) -> Bool {
        let path = (group.map { [$0] } ?? []) + [name + "_details"]
        return columns.isEmpty || columns.contains { path.starts(with: $0) || $0.starts(with: path) }
    }

    fileprivate func add(to item: JSON, _ series: [[Point]], at times: [Int], endsWithPresent: Bool) -> JSON {
        var values = [UInt64](repeating: 0, count: times.count)
        for points in series where !points.isEmpty {
            for measure in measures { values = zip(values, points.values(of: measure, at: times)).map(&+) }
        }
        var members = group.map { item[$0] ?? [:] } ?? item
        if endsWithPresent, let currentValue = members[name]?.integer, let last = values.indices.last {
            values[last] = UInt64(clamping: currentValue)
        }
        let details = JSON(samples: zip(times, values).map { ($0, $1) }, rate: members[name + "_details"]?["rate"])
        members = members.setting(name + "_details", to: details)
        // Only counters are filled in from samples. A missing gauge means that its node is down.
        if members[name] == nil, !measures.contains(where: \.isGauge) {
            members = members.setting(name, to: .integer(Int64(clamping: values.last ?? 0)))
        }
        return group.map { item.setting($0, to: members) } ?? members
    }
}

extension JSON {
    /// The same object with one field added or replaced.
    func setting(_ key: String, to value: JSON) -> JSON {
        guard case .object(var members) = self else { return self }
        members[key] = value
        return .object(members)
    }
}
