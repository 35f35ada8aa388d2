import Authentication

/// The Erlang runtime's command line, on which `-application name Value` sets the same settings as `advanced.config`.
struct ErlangArguments {
    private let origin: String
    /// Each flag with the words that follow it.
    private var flags: [(name: String, words: [String])] = []

    init(_ text: String, origin: String) {
        self.origin = origin
        // The list form of a Compose file's `environment` keeps the quotes around a value.
        for word in ErlangArguments.words(of: ErlangArguments.unquoted(text)) {
            let isFlag = word.hasPrefix("+") || word.hasPrefix("-") && word.dropFirst().first?.isLetter == true
            if isFlag || flags.isEmpty { flags.append((word, [])) } else { flags[flags.count - 1].words.append(word) }
        }
    }

    var files: [String] {
        flags.filter { $0.name == "-config" }.flatMap(\.words).map { $0.hasSuffix(".config") ? $0 : $0 + ".config" }
    }

    func read(into merged: inout MergedSettings, precedence: MergedSettings.Precedence) {
        var imports: [ImportedSetting] = []
        for flag in flags where flag.name != "-config" {
            if flag.name == "-setcookie", let cookie = flag.words.first {
                merged.cookie = ImportedSetting("cluster.secret", ErlangArguments.unquoted(cookie), origin: origin)
                continue
            }
            guard flag.name.hasPrefix("-rabbit") || flag.name == "-autocluster" else {
                merged.warnings.append("\(origin): \(flag.name.prefix(24)) has no effect: Warren does not use Erlang")
                continue
            }
            var words = flag.words[...]
            while let name = words.popFirst() {
                let value = words.popFirst() ?? ""
                guard let term = ErlangArguments.term(value) else {
                    let errorText = "\(origin): \(flag.name) \(name): expected an Erlang term"
                    merged.reject("\(flag.name) \(name) \(value)", because: errorText, precedence: precedence)
                    continue
                }
                imports += AdvancedConfig(origin: origin).settings(
                    application: String(flag.name.dropFirst()), name: name, term)
            }
        }
        merged.add(imports, precedence: precedence)
    }

    /// Quotes around a list, a tuple or a binary were meant for a shell.
    private static func term(_ word: String) -> ErlangTerm? {
        let inner = unquoted(word)
        let isCompound = inner.first.map { "[{<\"".contains($0) } ?? false
        return try? ErlangTerm(parsing: Array((isCompound ? inner : word).utf8))
    }

    private static func unquoted(_ text: String) -> String {
        guard text.count >= 2, text.first == text.last, text.first == "'" || text.first == "\"" else { return text }
        return String(text.dropFirst().dropLast())
    }

    /// Splits at the white space outside quotes and brackets.
    private static func words(of text: String) -> [String] {
        var depth = 0
        var quote: Character?
        var words = [""]
        for character in text {
            switch character {
            case _ where quote != nil: if character == quote { quote = nil }
            case "'", "\"": quote = character
            case "[", "{": depth += 1
            case "]", "}": depth -= 1
            default: break
            }
            let isSeparator = character.isWhitespace && quote == nil && depth <= 0
            if isSeparator { words.append("") } else { words[words.count - 1].append(character) }
        }
        return words.filter { !$0.isEmpty }
    }
}
