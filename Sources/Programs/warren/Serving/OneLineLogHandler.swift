import Foundation
import Logging
import ManagementFormat
import Settings

/// Writes each event as one line. Control characters are escaped, so that names from clients cannot forge log lines.
struct OneLineLogHandler: LogHandler {
    let node: String
    let format: LogFormat
    let stream: any TextOutputStream & Sendable
    var logLevel = Logger.Level.info
    var metadata = Logger.Metadata()

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        let members = metadata.merging(event.metadata ?? [:]) { $1 }
        var stream = stream
        switch format {
        case .plaintext: stream.write(plainLine(event, members))
        case .json: stream.write(jsonLine(event, members))
        }
    }

    /// An object with RabbitMQ's keys `time`, `level` and `msg`, plus `node`, `module` and the metadata.
    private func jsonLine(_ event: LogEvent, _ metadata: Logger.Metadata) -> String {
        var members = metadata.mapValues { JSON.string("\($0)") }
        members["time"] = .string(Date().formatted(Date.ISO8601FormatStyle(includingFractionalSeconds: true)))
        members["level"] = .string(event.level.rawValue)
        members["msg"] = .string("\(event.message)")
        members["node"] = .string(node)
        members["module"] = .string(event.source)
        return "\(JSON.object(members))\n"
    }

    /// The format of swift-log's `StreamLogHandler` plus milliseconds, because a failover takes under a second.
    private func plainLine(_ event: LogEvent, _ metadata: Logger.Metadata) -> String {
        var members = metadata
        if let error = event.error { members["error.message"] = "\(error)" }
        let pairs = members.sorted { $0.key < $1.key }.map { " \($0.key)=\($0.value)" }.joined()
        let text = OneLineLogHandler.escape("\(node):\(pairs) [\(event.source)] \(event.message)")
        return "\(OneLineLogHandler.now) \(event.level.rawValue) \(text)\n"
    }

    /// Local time, as `2026-03-01T14:02:07.058+0100`.
    private static var now: String {
        var time = timespec()
        clock_gettime(CLOCK_REALTIME, &time)
        var local = tm()
        localtime_r(&time.tv_sec, &local)
        let milliseconds = String(1_000 + time.tv_nsec / 1_000_000).dropFirst()
        var text = [CChar](repeating: 0, count: 64)
        let count = strftime(&text, 64, "%Y-%m-%dT%H:%M:%S.\(milliseconds)%z", &local)
        return String(decoding: text.prefix(count).map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self)
    }

    private static func escape(_ text: String) -> String {
        func isControl(_ scalar: Unicode.Scalar) -> Bool {
            // The Unicode categories Cc, Zl and Zp. A lookup would dominate the cost of opening a connection.
            scalar.value < 0x20 || 0x7F...0x9F ~= scalar.value || 0x2028...0x2029 ~= scalar.value
        }
        guard text.utf8.contains(where: { $0 &- 0x20 >= 0x5F }) else { return text }
        return text.unicodeScalars.map { isControl($0) ? $0.escaped(asASCII: true) : String($0) }.joined()
    }
}
