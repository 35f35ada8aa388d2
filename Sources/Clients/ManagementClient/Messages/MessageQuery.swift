package import ManagementFormat
import Primitives

/// A selection of a queue's messages, with the cursor of the requests that page through it.
package struct MessageQuery: Sendable {
    /// The members that every request repeats, such as `state` and `filter`.
    package var members: [String: JSON]
    /// How many more messages are wanted; nil for all.
    package private(set) var count: Int64?
    package private(set) var after: String?
    /// The highest ID to select.
    package var end: String?
    package private(set) var scanned: Int64 = 0
    package private(set) var isAtEnd = false

    package init(_ members: [String: JSON], count: Int64? = nil, after: String? = nil, end: String? = nil) {
        self.members = members
        self.count = count
        self.after = after
        self.end = end
    }

    package var isFinished: Bool { isAtEnd || count == 0 }

    package var request: [String: JSON] {
        var request = members
        request["count"] = count.map { .integer($0) }
        request["after"] = after.map { .string($0) }
        request["end"] = end.map { .string($0) }
        return request
    }

    /// The command line options that select the rest.
    package var continuation: String {
        [members["first_death"].map { _ in "--first-death" }, after.map { "--after \($0)" }, end.map { "--end \($0)" }]
            .compactMap { $0 }.joined(separator: " ")
    }

    package mutating func advance(past answer: JSON, found: Int64) {
        let next = answer["next"]?.string
        isAtEnd = next == nil
        after = next ?? after
        end = answer["end"]?.string ?? end
        count = count.map { max(0, $0 - max(0, found)) }
        scanned &+= answer["scanned"]?.integer ?? 0
    }

    static func encoded(_ parameters: [String: JSON]) -> String {
        parameters.map { name, value in
            let text = value.array?.map(\.text).joined(separator: ",") ?? value.text
            return "\(name)=\(text.percentEncoded)"
        }.sorted().joined(separator: "&")
    }
}
