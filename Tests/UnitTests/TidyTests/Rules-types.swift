// Extensions let a type grow through many small files, so these rules measure the whole type.
extension Rules {
    static let propertyLimit = 30
    /// Exceptions to the limit. Each may shrink but not grow, and none may be added.
    static let largerTypes: [String: Int] = [
        "Checker": 38,
        "FaultPlan": 56,
        "RaftCore": 34,
        "ServerConfiguration": 32,
        "SimulatedProcess": 45,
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

    static let functionLimit = 120

    /// Counts the functions of each type, in its declaration and in its extensions in all modules.
    static func functions(_ files: [Declarations]) -> [Finding] {
        let modulesByType = Dictionary(grouping: files.flatMap(\.types), by: \.name).mapValues { $0.map(\.module) }
        func rank(_ module: String) -> Layer { Arrows.layers[module] ?? .programs }
        // Modules may declare types of the same name. An extension belongs to its own module's type, or else to the
        // nearest one below it.
        let methodsByType = Dictionary(grouping: files.flatMap(\.methods)) { method in
            let modules = modulesByType[method.type] ?? []
            let nearest = modules.filter { Arrows.layers[$0] != nil && rank($0) <= rank(method.module) }.max {
                rank($0) < rank($1)
            }
            return [modules.contains(method.module) ? method.module : nearest ?? "", method.type]
        }
        return methodsByType.values.filter { $0.count > functionLimit }.map { methods in
            let reason = "\(methods[0].type) has \(methods.count) functions, at most \(functionLimit)"
            return Finding(path: methods[0].path, line: methods[0].line, reason: reason)
        }.sorted { $0.reason < $1.reason }
    }
}
