import Gateway
import History
import Hummingbird
import ManagementFormat
import Primitives
import Topology

/// An object or a list of them, with the samples that its request asks for, if any.
enum SampledAnswer<Value: Encodable & Sendable>: ResponseEncodable, QueriedAnswer {
    case plain(Value)
    case sampled(JSON)

    var isFinal: Bool {
        guard case .plain(let value) = self else { return true }
        return (value as? any QueriedAnswer)?.isFinal ?? false
    }

    func encode(to encoder: any Encoder) throws {
        switch self {
        case .plain(let value): try value.encode(to: encoder)
        case .sampled(let value): try value.encode(to: encoder)
        }
    }
}

extension NodeView {
    /// Of one answer; a long list gets fewer for each figure.
    private static let mostSamples = 100_000

    /// - Parameter make: gets what the request wants of a list, and may apply it; see `QueriedAnswer`.
    func sampled<Value: Encodable & Sendable>(
        _ owner: SampledFigure.Owner, for request: Request, _ make: (ListQuery) async throws -> Value
    ) async throws -> SampledAnswer<Value> {
        var query = try ListQuery(request)
        let (parameters, columns) = (request.query, query.columns)
        let wanted = owner.figures.compactMap { figure in
            let name = figure.family.rawValue
            let (age, increment) = (parameters["\(name)_age"[...]], parameters["\(name)_incr"[...]])
            return SampleRange(age: age.map { String($0) }, increment: increment.map { String($0) }).map {
                (figure, $0)
            }
        }.filter { figure, _ in figure.isAmong(columns) }
        guard keeper.isOn, !wanted.isEmpty else { return .plain(try await make(query)) }
        // Names say whose samples they are, so they stay until those are there.
        query.columns = []
        let value = try await make(query)
        var answer = try JSON(of: value)
        if (value as? any QueriedAnswer)?.isFinal != true, let all = answer.array { answer = try query.apply(all) }
        let page = query.page == nil ? nil : answer["items"]?.array
        let items = try await add(wanted, to: page ?? answer.array ?? [answer], of: owner)
            .map { $0.narrowed(to: columns) }
        if page != nil { return .sampled(answer.setting("items", to: .array(items))) }
        return .sampled(answer.array == nil ? items[0] : .array(items))
    }

    private func add(
        _ wanted: [(SampledFigure, SampleRange)], to items: [JSON], of owner: SampledFigure.Owner
    ) async throws -> [JSON] {
        let history = await keeper.history
        guard let known = history.times, !items.isEmpty else { return items }
        let limit = min(max(NodeView.mostSamples / (items.count * wanted.count), 1), SampleRange.mostSamples)
        return zip(items, try await series(of: items, owner, in: history)).map { item, found in
            guard let found else { return item }
            let points = found.series.points
            let first = min(max(known.lowerBound, found.began - ClusterHistory.interval), known.upperBound)
            return wanted.reduce(item) { item, wish in
                var times = wish.1.times(within: first...known.upperBound, limit: limit)
                if owner == .node { times = points.covered(times, slack: ClusterHistory.interval) }
                return wish.0.add(to: item, points, at: times)
            }
        }
    }

    /// For each item its series and when it came into being, in seconds since 1970; nil for one that is gone.
    private func series(
        of items: [JSON], _ owner: SampledFigure.Owner, in history: ClusterHistory
    ) async throws -> [(series: Series, began: Int)?] {
        let topology = try await look { $0.topology }
        var connections: [String: Extract] = [:]
        if owner == .connection {
            for answer in try await askAll(ConnectionHistoryQuestion(names: items.compactMap { $0["name"]?.string })) {
                connections[answer.node] = try? Extract(decoding: Bytes([UInt8](answer.extract)))
            }
        }
        return items.map { item in
            let (name, vhost) = (item["name"]?.string ?? "", item["vhost"]?.string ?? "")
            switch owner {
            case .cluster: return (history[.cluster], 0)
            case .exchange: return (history[.exchange(vhost: Bytes(vhost), name: Bytes(name))], 0)
            case .node: return item["id"]?.integer.map { (history[.node(NodeID(rawValue: UInt16(clamping: $0)))], 0) }
            case .queue:
                return topology.queue(name, vhost: vhost).map {
                    (history[.queue($0.group)], Int(clamping: $0.createdAt.milliseconds / 1_000))
                }
            case .connection:
                return connections[item["node"]?.string ?? ""].map {
                    ($0.series[.connection(name)] ?? Series(), Int(item["connected_at"]?.integer ?? 0) / 1_000)
                }
            }
        }
    }
}

extension SampledFigure {
    /// Whether a request with these `columns` gets to see its details.
    fileprivate func isAmong(_ columns: [[String]]) -> Bool {
        let path = (group.map { [$0] } ?? []) + [name + "_details"]
        return columns.isEmpty || columns.contains { path.starts(with: $0) || $0.starts(with: path) }
    }

    fileprivate func add(to item: JSON, _ points: [Point], at times: [Int]) -> JSON {
        var values = [UInt64](repeating: 0, count: times.count)
        for measure in measures { values = zip(values, points.values(of: measure, at: times)).map(+) }
        var members = group.map { item[$0] ?? [:] } ?? item
        let details = JSON(samples: zip(times, values).map { ($0, $1) }, rate: members[name + "_details"]?["rate"])
        members = members.setting(name + "_details", to: details)
        // A level that is missing is that of a node that is down.
        if members[name] == nil, !measures.contains(where: \.isLevel) {
            members = members.setting(name, to: .integer(Int64(clamping: values.last ?? 0)))
        }
        return group.map { item.setting($0, to: members) } ?? members
    }
}

extension JSON {
    fileprivate func setting(_ key: String, to value: JSON) -> JSON {
        guard case .object(var members) = self else { return self }
        members[key] = value
        return .object(members)
    }
}
