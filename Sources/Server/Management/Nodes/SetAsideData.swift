import Foundation
import NodeRuntime
import Replication

/// The data that a node has moved aside after detecting that its data directory was rolled back.
package enum SetAsideData {
    private static let prefix = "set-aside-"

    package static func directories(in dataDirectory: String) -> [String] {
        let names = (try? FileManager.default.contentsOfDirectory(atPath: dataDirectory)) ?? []
        let numbers = names.compactMap { $0.hasPrefix(prefix) ? UInt32($0.dropFirst(prefix.count)) : nil }
        return numbers.sorted().map { "\(dataDirectory)/\(prefix)\($0)" }
    }
}

extension Exposition {
    mutating func setAsideData(of view: NodeView) async throws {
        let directory = try await view.read { $0.replication.configuration.directory }
        family(
            .gauge, "warren_set_aside_directories", "Directories of former data that an operator has yet to deal with",
            Double(SetAsideData.directories(in: directory).count))
    }
}
