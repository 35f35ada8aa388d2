package enum STOMPVersion: String, CaseIterable, Sendable {
    case v1_0 = "1.0"
    case v1_1 = "1.1"
    case v1_2 = "1.2"

    /// Returns the highest version in an `accept-version` header, or nil if it names no known one.
    package static func negotiate(_ accepted: String) -> STOMPVersion? {
        let names = accepted.split { $0 == "," || $0 == " " }
        return allCases.last { names.contains($0.rawValue[...]) }
    }
}

/// The first line of a frame, from a client or from a server.
package enum STOMPCommand: CaseIterable, Sendable {
    case send, ack, nack, message, receipt, subscribe, unsubscribe, begin, commit, abort
    case connect, stomp, connected, disconnect, error

    package var name: StaticString {
        switch self {
        case .send: "SEND"
        case .ack: "ACK"
        case .nack: "NACK"
        case .message: "MESSAGE"
        case .receipt: "RECEIPT"
        case .subscribe: "SUBSCRIBE"
        case .unsubscribe: "UNSUBSCRIBE"
        case .begin: "BEGIN"
        case .commit: "COMMIT"
        case .abort: "ABORT"
        case .connect: "CONNECT"
        case .stomp: "STOMP"
        case .connected: "CONNECTED"
        case .disconnect: "DISCONNECT"
        case .error: "ERROR"
        }
    }

    private static let all = allCases

    init?(_ line: UnsafeRawBufferPointer) {
        guard let command = STOMPCommand.all.first(where: { line.equals($0.name) }) else { return nil }
        self = command
    }

    /// Returns the version whose escapes the frame's headers use. The frames that negotiate the version use none.
    func escaping(in version: STOMPVersion) -> STOMPVersion {
        self == .connect || self == .stomp || self == .connected ? .v1_0 : version
    }
}

extension UnsafeRawBufferPointer {
    package init(_ text: StaticString) { self.init(start: text.utf8Start, count: text.utf8CodeUnitCount) }

    package func equals(_ text: StaticString) -> Bool {
        count == text.utf8CodeUnitCount && elementsEqual(UnsafeRawBufferPointer(text))
    }

    /// The value of up to 18 decimal digits; nil for anything else.
    package var decimal: UInt64? {
        guard (1...18).contains(count) else { return nil }
        var value: UInt64 = 0
        for byte in self {
            guard byte &- 48 <= 9 else { return nil }
            value = value * 10 + UInt64(byte - 48)
        }
        return value
    }
}
