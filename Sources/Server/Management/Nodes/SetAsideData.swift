import Foundation

/// Older copies of a node's data, which it found in the place of newer ones and set aside.
package enum SetAsideData {
    private static let prefix = "set-aside-"

    /// The directories inside of a `data_dir` that hold such copies, in the order in which they were set aside.
    package static func directories(in dataDirectory: String) -> [String] {
        let names = (try? FileManager.default.contentsOfDirectory(atPath: dataDirectory)) ?? []
        let numbers = names.compactMap { $0.hasPrefix(prefix) ? UInt32($0.dropFirst(prefix.count)) : nil }
        return numbers.sorted().map { "\(dataDirectory)/\(prefix)\($0)" }
    }
}
