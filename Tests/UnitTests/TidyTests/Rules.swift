import Foundation

/// A rule violation and its location.
struct Finding: Hashable, CustomStringConvertible {
    var path: String
    var line: Int
    var reason: String

    var description: String { "\(path):\(line): \(reason)" }
}

/// Rules that check a single file. Each returns the file's violations.
enum Rules {
    static func allowedImports(_ file: SourceFile) -> [Finding] {
        file.imports.filter { !Arrows.allows($0.module, in: file) }.map {
            Finding(path: file.path, line: $0.line, reason: "\(file.module) may not import \($0.module) here")
        }
    }

    /// Names that bring a clock, randomness or a thread into pure code without an import.
    private static let impureNames = [
        "SystemRandomNumberGenerator", ".randomElement()", ".shuffled()", ".shuffle()", "ContinuousClock",
        "SuspendingClock", "Task.", "Task {", "Task(", "Thread(", "DispatchQueue", "DispatchTime", "clock_gettime",
    ]

    static func purity(_ file: SourceFile) -> [Finding] {
        guard Arrows.isPure(file) else { return [] }
        return findings(file) { code in
            if let name = first(of: impureNames, in: code) { return "\(name) in pure code" }
            if code.contains(".random("), !code.contains("using:") { return "unseeded randomness in pure code" }
            return nil
        }
    }

    /// Whether the word names part of the AMQP 0-9-1 wire protocol: a method, a frame or a reply code. Properties and
    /// field tables are part of stored messages, so every module may use them.
    private static func isWireName(_ word: Substring) -> Bool {
        let names: Set<Substring> = [
            "AMQPError", "ReplyCode", "Method", "MethodID", "Frame", "FrameType", "FrameFormat", "FrameParser",
            "DeliveryFrames", "ContentHeader", "ContentProgress", "ProtocolHeader", "PublishArguments",
        ]
        let methods = [
            "Connection": "Start Secure Tune Open Close Blocked Unblocked UpdateSecret", "Channel": "Open Flow Close",
            "Exchange": "Declare Delete Bind Unbind", "Queue": "Declare Bind Unbind Purge Delete", "Confirm": "Select",
            "Basic": "Qos Consume Cancel Publish Return Deliver Get GetEmpty Ack Reject Nack Recover RecoverAsync",
            "Tx": "Select Commit Rollback",
        ]
        if names.contains(word) { return true }
        guard let (prefix, verbs) = methods.first(where: { word.hasPrefix($0.key) }) else { return false }
        let verb = word.dropFirst(prefix.count).dropLast(word.hasSuffix("Ok") ? 2 : 0)
        return verbs.split(separator: " ").contains(verb)
    }

    /// Code that all protocol adapters share must not use the wire types of AMQP 0-9-1.
    static func protocolNeutrality(_ file: SourceFile) -> [Finding] {
        guard ["Gateway", "DeadLetters", "Editing", "Loops", "Management"].contains(file.module) else { return [] }
        return findings(file) { code in
            // Ignore members of other types, such as `HTTPRequest.Method`.
            let paths = code.split { !$0.isLetter && !$0.isNumber && $0 != "." }
            let name = paths.lazy.map { $0.prefix { $0 != "." } }.first {
                $0.first?.isUppercase == true && isWireName($0)
            }
            return name.map { "\($0) belongs to AMQPServer" }
        }
    }

    /// Forbids forced tries and casts, which would crash the process on bad input or a bug.
    static func force(_ file: SourceFile) -> [Finding] {
        findings(file) { code in ["try!", "as!"].first { code.contains($0) }.map { "\($0) ends the process" } }
    }

    /// Only the packaged server is compiled without `TEST_HOOKS`. Outside the simulator, only code under that condition
    /// may activate a planted bug or use sabotage; all other code calls `planted(…)`.
    static func testHooks(_ file: SourceFile) -> [Finding] {
        guard !["Simulation", "Simulator"].contains(file.module) else { return [] }
        var conditions: [Bool] = []
        return findings(file) { code in
            let directive = code.drop { $0 == " " }
            if directive.hasPrefix("#if") { conditions.append(directive.hasPrefix("#if TEST_HOOKS")) }
            if directive.hasPrefix("#else"), conditions.popLast() != nil { conditions.append(false) }
            if directive.hasPrefix("#endif") { _ = conditions.popLast() }
            guard !conditions.contains(true) else { return nil }
            let hook = first(of: ["activeBug", "Sabotage", "broker.sabotage", ".plant("], in: code)
            return hook.map { "\($0) belongs under #if TEST_HOOKS" }
        }
    }

    /// Old rules only replay old entries, so only the files of rules may tell levels below the floor, or the machine
    /// versions of those levels, from each other.
    static func oldRules(_ file: SourceFile) -> [Finding] {
        let homes = ["/TopologyRules.swift", "/QueueBehaviour.swift", "/MQTTStoreRules.swift"]
        guard !homes.contains(where: file.path.hasSuffix) else { return [] }
        let level = #/FeatureLevel\((known: )?(\d|1[0-3])\)|[lL]evel(\.rawValue)? [<>=!]=? (\.first|\d|1[0-3])\b/#
        let version = #/[vV]ersion [<>=!]=? [1-7]\b|QueueBehaviour\([1-7]\)|upgrade\([1-7]\)/#
        let hasVersions = ["QuorumQueue", "QueueClient", "QueueHost", "MQTTStore", "MQTTHost"].contains(file.module)
        return findings(file) { code in
            let hasLevel = first(of: ["eatureLevel"], in: code) != nil && !code.contains("static let first =")
            let hasVersion = hasVersions && first(of: ["ersion ", "QueueBehaviour(", "upgrade("], in: code) != nil
            guard hasLevel && code.contains(level) || hasVersion && code.contains(version) else { return nil }
            return "name this rule in TopologyRules, QueueBehaviour or MQTTStoreRules"
        }
    }

    /// `package` access cannot hide a shard from one module of the package, so this rule does.
    static func shardViews(_ file: SourceFile) -> [Finding] {
        guard file.module == "Management" else { return [] }
        return findings(file) { code in
            code.contains(#/\bShard\b|(broker|replication|\$0)\.(shard|driver|wiring)\b/#) ? "use ShardView" : nil
        }
    }

    static func width(_ file: SourceFile) -> [Finding] {
        guard !file.isGenerated else { return [] }
        return file.lines.enumerated().filter { $0.element.count > 120 }.map {
            Finding(path: file.path, line: $0.offset + 1, reason: "\($0.element.count) columns, at most 120")
        }
    }

    /// Written in two parts, so that this file passes its own rule.
    private static let toDoComments = ["TO" + "DO", "FIX" + "ME"]

    static func toDoComments(_ file: SourceFile) -> [Finding] {
        file.lines.enumerated().compactMap { number, line in
            toDoComments.first { line.contains($0) }.map {
                Finding(path: file.path, line: number + 1, reason: "\($0): do it, or open an issue")
            }
        }
    }

    /// Searches bytes, which is many times faster than comparing characters.
    private static func first(of names: [String], in code: Substring) -> String? {
        code.withCString { text in names.first { strstr(text, $0) != nil } }
    }

    private static func findings(_ file: SourceFile, _ reason: (Substring) -> String?) -> [Finding] {
        file.lines.enumerated().compactMap { number, line in
            reason(SourceFile.code(line)).map { Finding(path: file.path, line: number + 1, reason: $0) }
        }
    }
}
