/// What a Swift file declares outside of the bodies of functions.
struct Declarations {
    struct DeclaredType {
        var module: String
        /// With the types around it: `Outer.Inner`.
        var name: String
        var path: String
        var line: Int
        /// Those of an instance. A set, since both branches of an `#if` are read.
        var storedProperties: Set<String>
    }

    /// A `func` in a type or in one of its extensions.
    struct Method {
        var module: String
        /// The name of the type, as in `DeclaredType`.
        var type: String
        var path: String
        var line: Int
    }

    private(set) var types: [DeclaredType] = []
    private(set) var methods: [Method] = []
    /// As a link names them, from the module on: `Raft/RaftCore/propose(_:into:)`.
    private(set) var symbols: [String] = []

    init(_ file: SourceFile) {
        let tokens = Tokens(file.text)
        _ = read(tokens.outermost, of: tokens, scope: [file.module], path: file.path)
    }

    private static let typeKeywords: Set = ["struct", "class", "enum", "actor", "protocol", "extension"]
    private static let memberKeywords: Set = [
        "var", "let", "case", "func", "init", "deinit", "subscript", "typealias", "associatedtype", "import",
    ]

    /// Notes the declarations among the tokens of one scope, and returns the names of its stored properties.
    private mutating func read(_ indices: [Int], of tokens: Tokens, scope: [String], path: String) -> Set<String> {
        let words = indices.map { tokens[$0] }
        let starts = Declarations.starts(in: words)
        var stored: Set<String> = []
        for (start, end) in zip(starts, starts.dropFirst() + [words.count]) {
            let (keyword, rest) = (words[start], start + 1..<end)
            func bracket(_ sign: String) -> Int? { rest.first { words[$0] == sign }.map { indices[$0] } }
            // One `var` or `case` may declare several names.
            let names = rest.filter { $0 == start + 1 || words[$0 - 1] == "," }
            var declared: [String] = []
            switch keyword {
            case "import", "deinit": break
            case "typealias", "associatedtype": declared = names.prefix(1).map { words[$0] }
            case "func", "init", "subscript":
                let name = keyword == "func" ? words[rest].prefix { $0 != "(" && $0 != "<" }.joined() : keyword
                declared = [name + (bracket("(").map { tokens.labels(at: $0, byName: keyword != "subscript") } ?? "")]
                guard keyword == "func", scope.count > 1 else { break }
                let type = scope.dropFirst().joined(separator: ".")
                methods.append(Method(module: scope[0], type: type, path: path, line: tokens.all[indices[start]].line))
            case "case":
                declared = names.map { words[$0] + tokens.labels(at: indices[$0] + 1, byName: true) }
            case "var", "let":
                declared = names.flatMap { tokens.boundNames(at: indices[$0]) }
                let modifiers = words[..<start].reversed().prefix { Declarations.modifiers.contains($0) }
                let isShared = modifiers.contains("static") || modifiers.contains("class")
                let block = rest.first { words[$0] == "{" || words[$0] == "=" }.map { indices[$0] }
                let isComputed = block.map { tokens[$0] == "{" && !["willSet", "didSet"].contains(tokens[$0 + 1]) }
                if !isShared && isComputed != true {
                    stored.formUnion(names.flatMap { tokens.values(at: indices[$0]) })
                }
            default:
                guard let body = bracket("{") else { break }
                let name = rest.filter { $0 == start + 1 || words[$0 - 1] == "." }.enumerated()
                    .prefix { $1 == start + 1 + 2 * $0 }.map { words[$1] }
                let properties = read(tokens.inside(body), of: tokens, scope: scope + name, path: path)
                guard keyword != "extension" else { break }
                declared = name
                types.append(
                    DeclaredType(
                        module: scope[0], name: (scope.dropFirst() + name).joined(separator: "."), path: path,
                        line: tokens.all[indices[start]].line, storedProperties: properties))
            }
            symbols += declared.map { (scope + [$0]).joined(separator: "/") }
        }
        return stored
    }

    /// What may stand between `static` and its `var`; the bracket is that of `private(set)`.
    private static let modifiers: Set = [
        "static", "class", "public", "package", "internal", "fileprivate", "private", "nonisolated", "weak", "(",
    ]

    /// Where declarations begin. A keyword may also be a name, a member (`.init`) or a modifier (`class var`).
    private static func starts(in words: [String]) -> [Int] {
        var starts: [Int] = []
        for (index, word) in words.enumerated() where typeKeywords.contains(word) || memberKeywords.contains(word) {
            if index > 0 && (words[index - 1] == "." || starts.last == index - 1) { continue }
            if word == "class" && index + 1 < words.count && memberKeywords.contains(words[index + 1]) { continue }
            starts.append(index)
        }
        return starts
    }
}

extension Tokens {
    /// `(_:into:)` for the parameters that begin at `index`; nothing where none do. `byName`: a parameter without a
    /// label of its own has its name for one, as it has not in a subscript.
    fileprivate func labels(at index: Int, byName: Bool) -> String {
        guard self[index] == "(" else { return "" }
        let labels = inside(index).map { self[$0] }.split(separator: ",").map { parameter in
            let names = parameter.prefix { $0 != ":" }
            let isLabelled = names.count < parameter.count && (byName || names.count > 1)
            return (isLabelled ? names.suffix(2).first ?? "_" : "_") + ":"
        }
        return "(\(labels.joined()))"
    }

    /// The stored values that the declaration at `index` introduces. Each element of a tuple counts, so that packing
    /// cannot hide a type's size. An optional tuple is one value, because its elements come and go together.
    fileprivate func values(at index: Int) -> [String] {
        guard self[index] != "(", [":", "="].contains(self[index + 1]), self[index + 2] == "(",
            !["?", "-", "->", "throws", "async"].contains(self[all[index + 2].next])
        else { return boundNames(at: index) }
        let count = inside(index + 2).split { self[$0] == "," }.count
        return count < 2 ? [self[index]] : (0..<count).map { "\(self[index]).\($0)" }
    }

    /// The name at `index`, or those of the tuple that begins there.
    fileprivate func boundNames(at index: Int) -> [String] {
        self[index] == "(" ? inside(index).map { self[$0] }.filter { $0 != "," } : [self[index]]
    }
}
