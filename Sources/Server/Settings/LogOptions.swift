/// `log`: the levels, formats and destinations of the node's log.
package struct LogOptions: Hashable, Sendable {
    /// `log.level`: the minimum level to log: debug, info, notice, warning, error, critical, or none.
    package var level = "info"
    /// `log.console`: standard error.
    package var console = LogOutput(isOn: true)
    package var file = LogOutput(isOn: false)
    /// `log.dir`: the base directory for a relative `log.file`.
    package var directory: String?
    /// `log.file` as it was given.
    package var fileName = ""

    package init() {}

    /// Whether anything is written to standard error.
    package var writesConsole: Bool { writes(to: console) }

    private func writes(to output: LogOutput) -> Bool { output.isOn && (output.level ?? level) != "none" }

    /// The file to write to; nil when there is none.
    package var filePath: String? {
        guard writes(to: file) else { return nil }
        guard let directory, !fileName.hasPrefix("/") else { return fileName }
        return directory + "/" + fileName
    }
}

package struct LogOutput: Hashable, Sendable {
    package var isOn: Bool
    /// `level`: overrides `log.level` for this destination.
    package var level: String?
    package var format = LogFormat.plaintext
}

package enum LogFormat: String, Sendable {
    /// Human-readable lines with time, level, node and message.
    case plaintext
    /// One JSON object per line.
    case json
}

extension ServerConfiguration {
    static let logKeys: [String: Parser] = [
        "log.level": level { $0.level = $1 },
        "log.default.level": level { $0.level = $1 },
        "log.console": flag(\.log.console.isOn),
        "log.console.level": level { $0.console.level = $1 },
        "log.console.formatter": format(\.log.console.format),
        "log.file": { configuration, value in
            let isOn = flag(value)
            guard !value.isEmpty, isOn != true else { return "a file, or false" }
            configuration.log.file.isOn = isOn == nil
            configuration.log.fileName = isOn == nil ? value : ""
            return nil
        },
        "log.file.level": level { $0.file.level = $1 },
        "log.file.formatter": format(\.log.file.format),
        "log.dir": { configuration, value in
            configuration.log.directory = value
            return value.isEmpty ? "a directory" : nil
        },
    ]

    private static let levels: Set<String> = [
        "debug", "info", "notice", "warning", "error", "critical", "alert", "emergency", "none",
    ]

    private static func level(_ set: @escaping @Sendable (inout LogOptions, String) -> Void) -> Parser {
        { configuration, value in
            let value = value.lowercased()
            // For some outputs, RabbitMQ also accepts a comparison operator before the level.
            if "=!<".contains(value.first ?? " "), levels.contains(String(value.drop { "=!<".contains($0) })) {
                configuration.warnings.append("level comparisons are not supported, so all levels are logged")
                set(&configuration.log, "debug")
                return nil
            }
            guard levels.contains(value) else { return "debug, info, notice, warning, error, critical or none" }
            set(&configuration.log, ["alert", "emergency"].contains(value) ? "critical" : value)
            return nil
        }
    }

    private static func format(_ path: any WritableKeyPath<ServerConfiguration, LogFormat> & Sendable) -> Parser {
        { configuration, value in
            guard let format = LogFormat(rawValue: value) else { return "plaintext or json" }
            configuration[keyPath: path] = format
            return nil
        }
    }
}
