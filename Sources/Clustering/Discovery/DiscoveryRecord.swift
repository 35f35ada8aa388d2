package import PeerLink

/// The cluster that a node has committed itself to. The data directory stores it as lines of text.
package struct DiscoveryRecord: Hashable, Sendable {
    /// The progress of cluster formation, as far as this node knows.
    package enum Stage: String, Sendable {
        /// This node will form a cluster only with these founders.
        case promised
        /// All founders have made that promise, so the node may start.
        case agreed
        /// The cluster has metadata, so it can admit other nodes.
        case formed
    }

    package var name: String
    /// The names of the cluster's initial members, sorted. They never change.
    package var founders: [String]
    package var stage: Stage
    /// The last known address of each member, including this node.
    package var members: [String: PeerAddress]

    package init(name: String, founders: [String], stage: Stage, members: [String: PeerAddress]) {
        self.name = name
        self.founders = founders
        self.stage = stage
        self.members = members
    }

    /// Returns a node's number. It depends only on names, so a node that loses its disk gets the same number again, and
    /// nodes that join at the same time need not coordinate.
    package func number(of name: String) -> UInt16 {
        if let index = founders.firstIndex(of: name) { return UInt16(clamping: index + 1) }
        // FNV-1a. Data directories depend on this function, so it must never change.
        let hash = name.utf8.reduce(UInt32(2_166_136_261)) { ($0 ^ UInt32($1)) &* 16_777_619 }
        return UInt16(100 + hash % 65_000)
    }

    /// The text that is stored on disk.
    package var text: String {
        let lines = ["name \(name)", "founders \(founders.joined(separator: " "))", "stage \(stage.rawValue)"]
        let nodes = members.sorted { $0.key < $1.key }.map { "member \($0.key) \($0.value)" }
        return (lines + nodes + ["end\n"]).joined(separator: "\n")
    }

    /// Parses the stored text. Returns nil if it is incomplete.
    package init?(text: String) {
        let lines = TextLines(text)
        guard let name = lines["name"]?.first, let founders = lines["founders"], founders.count > 1,
            let stage = lines["stage"]?.first.flatMap(Stage.init), lines["end"] != nil
        else { return nil }
        self.init(name: name, founders: founders, stage: stage, members: [:])
        for words in lines.all("member") {
            guard words.count == 2, let address = PeerAddress(words[1]) else { return nil }
            members[words[0]] = address
        }
        guard members[name] != nil else { return nil }
    }
}

/// Lines that each have a keyword and its values. Readers ignore unknown keywords, so a release can add some.
struct TextLines {
    private let lines: [[String]]

    init(_ text: String) {
        lines = text.split(separator: "\n").map { line in line.split(separator: " ").map { String($0) } }
    }

    func all(_ keyword: String) -> [[String]] { lines.filter { $0.first == keyword }.map { Array($0.dropFirst()) } }

    subscript(keyword: String) -> [String]? { all(keyword).first }
}
