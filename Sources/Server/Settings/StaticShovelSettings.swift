import Gateway
package import Topology

/// The shovels of the configuration: `shovel.static.NAME.KEY` with the keys of a shovel parameter, or
/// `shovel.static.NAME` with the Erlang term of `advanced.config`.
package struct StaticShovelSettings: Sendable {
    static let prefix = "shovel.static."
    static let keepKey = "shovel.keep_removed_static"

    /// The keys whose members have types of their own. All other values are accepted as text.
    private static let typedTables = [
        "src-queue-args", "dest-queue-args", "src-consumer-args", "dest-application-properties",
        "dest-message-annotations",
    ]

    private var erlangTerms: [String: String] = [:]
    /// The values of each shovel, by the rest of their keys.
    private var fields: [String: [String: String]] = [:]
    /// Why a key has no value, by the part after the prefix.
    private var brokenReferences: [String: String] = [:]
    /// Whether a shovel stays after it is removed from the configuration. An unparsable shovel file also sets this.
    package private(set) var keepsRemoved = false
    /// Set by `ServerConfiguration.resolveStaticShovels`. A shovel that cannot be applied has the value nil.
    package fileprivate(set) var definitions: [String: TopologyValue?] = [:]

    /// No value is refused, because earlier releases accepted any key of the section.
    static func parser(_ key: String) -> ServerConfiguration.Parser? {
        if key == keepKey {
            return { configuration, value in
                configuration.staticShovels.keepsRemoved = value != "false"
                return nil
            }
        }
        guard key.hasPrefix(prefix), key.count > prefix.count else { return nil }
        return { configuration, value in
            configuration.staticShovels.set(String(key.dropFirst(prefix.count)), to: value)
            return nil
        }
    }

    private mutating func set(_ path: String, to value: String) {
        guard let dot = path.firstIndex(of: "."), !value.hasPrefix("[{") else {
            erlangTerms[path] = value
            return
        }
        fields[String(path[..<dot]), default: [:]][String(path[dot...].dropFirst())] = value
    }

    /// Records a broken reference, so that its empty value is not mistaken for a valid empty exchange or routing key.
    mutating func recordReference(of setting: Setting) {
        guard setting.key.hasPrefix(Self.prefix) else { return }
        brokenReferences[String(setting.key.dropFirst(Self.prefix.count))] = setting.isUnresolved ? setting.origin : nil
    }

    fileprivate var names: [String] { Set(erlangTerms.keys).union(fields.keys).sorted() }

    /// Keys complete or override the term of the same name.
    fileprivate func definition(of name: String) throws(ConfigurationError) -> TopologyValue {
        let brokenKeys = brokenReferences.filter { $0.key == name || $0.key.hasPrefix(name + ".") }
        if let reason = brokenKeys.values.min() { throw ConfigurationError(reason) }
        var values: [String: TopologyValue] = [:]
        if let term = erlangTerms[name] { values = try ErlangShovel(name, parsing: term).values }
        var members: [String: [String: String]] = [:]
        for (path, value) in fields[name] ?? [:] {
            let parts = path.split(separator: ".", maxSplits: 1, omittingEmptySubsequences: false)
            let key = String(parts[0].map { $0 == "_" ? "-" : $0 })
            if parts.count == 1 {
                values[key] = .string(value)
            } else {
                members[key, default: [:]][String(parts[1])] = value
            }
        }
        for (key, table) in members {
            let isTyped = StaticShovelSettings.typedTables.contains(key)
            values[key] =
                key.hasSuffix("-uri")
                ? .list(table.sorted { $0.key < $1.key }.map { .string($0.value) })
                : TopologyValue(table: table.mapValues { isTyped ? TopologyValue(guessingTypeOf: $0) : .string($0) })
        }
        return TopologyValue(table: values)
    }
}

extension ServerConfiguration {
    /// Builds the definitions of the static shovels, and reports those that cannot be applied.
    ///
    /// - Parameter problem: returns why a definition is invalid, without credentials.
    package mutating func resolveStaticShovels(problem: (_ name: String, TopologyValue) -> String?) {
        for name in staticShovels.names {
            do throws(ConfigurationError) {
                let definition = try staticShovels.definition(of: name)
                if let problem = problem(name, definition) { throw ConfigurationError(problem) }
                staticShovels.definitions[name] = definition
            } catch {
                staticShovels.definitions[name] = .some(nil)
                report(ignored: "\(StaticShovelSettings.prefix)\(name) has no effect: \(error)")
            }
        }
    }
}

extension TopologyValue {
    init(table: [String: TopologyValue]) { self = .table(TopologyArguments(table.map { ($0.key, $0.value) })) }

    init(guessingTypeOf text: String) {
        self = Int64(text).map { .int($0) } ?? Bool(text).map { .bool($0) } ?? .string(text)
    }
}
