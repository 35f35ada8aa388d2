package import Gateway

/// Reads configuration files and resolves their references: `include PATH`, `$(<FILE)`, `$(KEY)` and `$(VARIABLE)`.
package struct ConfigurationReader {
    package typealias File = (_ path: String) -> Result<String, TextFileFailure>

    let file: File
    /// The names in a directory; nil when there is none.
    let names: (String) -> [String]?
    let variables: [String: String]

    /// The maximum nesting depth of includes and of references.
    private static let depth = 10
    /// The length limit for expanding a value's references, in bytes.
    private static let maxExpandedLength = 64 << 10

    package init(file: @escaping File, names: @escaping (String) -> [String]?, variables: [String: String]) {
        self.file = file
        self.names = names
        self.variables = variables
    }

    /// The settings of the files, in order.
    ///
    /// - Parameter problems: gets an error for each unreadable file, malformed line and unresolved reference.
    package func settings(of files: [String], problems: inout [ConfigurationError]) -> [Setting] {
        var settings: [Setting] = []
        for file in files { settings += read(file, errorLabel: file, depth: 0, problems: &problems) }
        let values = Dictionary(settings.map { ($0.key, $0) }) { $1 }
        return settings.map { setting in
            do throws(ConfigurationError) {
                return try resolvingReferences(setting, values, expanding: [])
            } catch {
                guard !ConfigurationReader.mayBeUnresolved(setting) else {
                    // Use an empty value, which causes a warning and closes the listeners that depend on the setting.
                    var empty = Setting(key: setting.key, value: "", origin: error.description)
                    empty.isUnresolved = true
                    return empty
                }
                problems.append(error)
                return setting
            }
        }
    }

    /// Whether a node can run without a setting, so that a broken reference in it must not prevent the start.
    private static func mayBeUnresolved(_ setting: Setting) -> Bool {
        ServerConfiguration.optionalSection(of: setting.key) != nil
            || setting.key.hasPrefix("shovel.") || setting.key == "node_tags.az"
            || !ServerConfiguration.isSupportedRabbitMQKey(setting.key)
    }

    func contents(_ path: String, label: String, problems: inout [ConfigurationError]) -> String? {
        do {
            return try file(path).get()
        } catch {
            problems.append(ConfigurationError("\(label): \(error)"))
            return nil
        }
    }

    func isUnreadable(_ path: String) -> Bool { file(path) == .failure(.unreadable) }

    private func read(
        _ path: String, errorLabel: String, depth: Int, problems: inout [ConfigurationError]
    ) -> [Setting] {
        guard let text = contents(path, label: errorLabel, problems: &problems) else { return [] }
        return ConfigurationFile.entries(text, name: path, problems: &problems).flatMap { entry -> [Setting] in
            switch entry {
            case .setting(let setting): return [setting]
            case .include(let pattern, let origin):
                guard depth < ConfigurationReader.depth else {
                    problems.append(ConfigurationError("\(origin): include \(pattern): the files include each other"))
                    return []
                }
                return files(pattern, beside: path).flatMap {
                    read($0, errorLabel: "\(origin): include \(pattern)", depth: depth + 1, problems: &problems)
                }
            }
        }
    }

    /// Expands a wildcard in the last path component. A relative path is resolved against the directory of `file`.
    func files(_ pattern: String, beside file: String) -> [String] {
        let path = pattern.hasPrefix("/") ? pattern : ConfigurationReader.directory(of: file) + pattern
        guard path.contains("*") else { return [path] }
        let directory = ConfigurationReader.directory(of: path)
        let name = String(path.dropFirst(directory.count))
        return (names(directory.isEmpty ? "." : directory) ?? []).filter {
            !$0.hasPrefix(".") && KeyPattern(name).matches($0)
        }.sorted().map { directory + $0 }
    }

    /// Returns the directory of a path with a trailing slash; empty for the working directory.
    static func directory(of path: String) -> String {
        path.lastIndex(of: "/").map { String(path[...$0]) } ?? ""
    }

    // MARK: Values

    /// Expands the setting's `$(...)` references. `expanding` holds the keys being expanded, to detect cycles.
    private func resolvingReferences(
        _ setting: Setting, _ values: [String: Setting], expanding: [String]
    ) throws(ConfigurationError) -> Setting {
        guard setting.value.contains("$("),
            ServerConfiguration.isSupportedRabbitMQKey(AccessKeyMatch.key(meantBy: setting))
        else {
            return setting
        }
        var result = setting
        result.template = setting.value
        result.value = try text(setting.value, of: setting, values, expanding: expanding)
        result.parseWarning = PasswordText.warning(for: result.value).map { "\(setting.origin): \(setting.key): \($0)" }
        if let loose = setting.loose {
            result.loose?.value = try text(loose.value, of: setting, values, expanding: expanding)
        }
        return result
    }

    private func text(
        _ value: String, of setting: Setting, _ values: [String: Setting], expanding: [String]
    ) throws(ConfigurationError) -> String {
        var result = ""
        var rest = value[...]
        while let start = rest.firstRange(of: "$("), let end = rest[start.upperBound...].firstIndex(of: ")") {
            result += rest[..<start.lowerBound]
            let name = rest[start.upperBound..<end].trimmed
            result += try self.value(name, of: setting, values, expanding: expanding)
            rest = rest[rest.index(after: end)...]
            guard expanding.count < ConfigurationReader.depth, result.utf8.count < ConfigurationReader.maxExpandedLength
            else {
                throw ConfigurationError(
                    "\(setting.origin): \(setting.key): its references are nested too deeply or expand to too "
                        + "much text")
            }
        }
        return result + rest
    }

    private func value(
        _ name: String, of setting: Setting, _ values: [String: Setting], expanding: [String]
    ) throws(ConfigurationError) -> String {
        let location = "\(setting.origin): \(setting.key): $(\(name))"
        if name.first == "<" {
            let path = name.dropFirst().trimmed
            let source = String(setting.origin[..<(setting.origin.lastIndex(of: ":") ?? setting.origin.endIndex)])
            let file = path.hasPrefix("/") ? path : ConfigurationReader.directory(of: source) + path
            return try self.file(file).map(PasswordText.value).mapError {
                ConfigurationError("\(location): \(file) \($0)")
            }.get()
        }
        if let other = values[name] {
            guard !expanding.contains(name), name != setting.key else {
                throw ConfigurationError("\(location): circular reference")
            }
            return try resolvingReferences(other, values, expanding: expanding + [setting.key]).value
        }
        guard let variable = variables[name] else {
            throw ConfigurationError("\(location): there is no such key and no such environment variable")
        }
        return variable
    }
}
