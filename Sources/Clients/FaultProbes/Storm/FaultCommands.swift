/// The programs that control the nodes and inject the faults of a storm.
package enum FaultCommands: Equatable, Sendable {
    /// The scripts in a directory that contains `Cluster/` and `Chaos/`.
    case scripts(String)
    /// `warren local` and `warren chaos` of this executable.
    case executable(String)

    /// - Parameter words: the name of a script, such as `Cluster/node`, and its arguments.
    package func arguments(_ words: [String]) -> [String] {
        switch self {
        case .scripts(let directory): ["\(directory)/\(words[0])"] + words.dropFirst()
        case .executable(let path): [path] + FaultCommands.subcommands(words)
        }
    }

    func text(_ words: [String]) -> String {
        guard case .executable = self else { return words.joined(separator: " ") }
        return (["warren"] + FaultCommands.subcommands(words)).joined(separator: " ")
    }

    private static func subcommands(_ words: [String]) -> [String] {
        let name = String(words[0].drop { $0 != "/" }.dropFirst())
        return [words[0].hasPrefix("Cluster/") ? "local" : "chaos", name] + words.dropFirst()
    }
}
