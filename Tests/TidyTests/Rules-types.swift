// Extensions let a type grow through many small files: only its stored properties show how large it is.
extension Rules {
    static let propertyLimit = 30
    /// Types that were larger when the limit came: each may shrink, not grow, and none is added.
    static let largerTypes: [String: Int] = [
        "Checker": 39,
        "DiskLogWriter": 34,
        "FaultPlan": 56,
        "NodeStatus": 38,
        "QueueClient": 33,
        "RaftCore": 34,
        "ReplicationNode": 33,
        "ServerConfiguration": 34,
        "SimulatedProcess": 49,
        "Simulation": 32,
    ]

    static func storedProperties(_ types: [Declarations.DeclaredType], larger: [String: Int]) -> [Finding] {
        let grown = types.compactMap { type -> Finding? in
            let (count, limit) = (type.storedProperties.count, larger[type.name] ?? propertyLimit)
            guard count > limit else { return nil }
            let reason = "\(type.name) has \(count) stored properties, at most \(limit)"
            return Finding(path: type.path, line: type.line, reason: reason)
        }
        let large = Set(types.filter { $0.storedProperties.count > propertyLimit }.map(\.name))
        return grown
            + larger.keys.filter { !large.contains($0) }.sorted().map {
                Finding(path: #fileID, line: 1, reason: "\($0) is small or gone: take it out of the table")
            }
    }
}
