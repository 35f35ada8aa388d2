/// The declarations of a Swift file, excluding those in function bodies.
struct Declarations {
    /// Symbol paths as DocC links write them, starting with the module: `Raft/RaftCore/propose(_:into:)`.
    private(set) var symbols: [String] = []

    init(_ file: SourceFile) {
        let tokens = Tokens(file.text)
        read(tokens.outermost, of: tokens, scope: [file.module])
    }

    private static let typeKeywords: Set = ["struct", "class", "enum", "actor", "protocol", "extension"]
    private static let memberKeywords: Set = [
        "var", "let", "case", "func", "init", "deinit", "subscript", "typealias", "associatedtype", "import",
    ]

    /// Records the declarations among the tokens of one scope.
    private mutating func read(_ indices: [Int], of tokens: Tokens, scope: [String]) {
        let words = indices.map { tokens[$0] }
        let starts = Declarations.starts(in: words)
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
            case "case":
                declared = names.map { words[$0] + tokens.labels(at: indices[$0] + 1, byName: true) }
            case "var", "let":
                declared = names.flatMap { tokens.boundNames(at: indices[$0]) }
            default:
                guard let body = bracket("{") else { break }
                let name = rest.filter { $0 == start + 1 || words[$0 - 1] == "." }.enumerated()
                    .prefix { $1 == start + 1 + 2 * $0 }.map { words[$1] }
                read(tokens.inside(body), of: tokens, scope: scope + name)
                if keyword != "extension" { declared = name }
            }
            symbols += declared.map { (scope + [$0]).joined(separator: "/") }
        }
    }

    /// The indices at which declarations begin. A keyword may instead be a name, a member (`.init`) or a modifier
    /// (`class var`).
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
    /// The labels, such as `(_:into:)`, of the parameter list at `index`; empty if there is no list. With `byName`, a
    /// parameter without an explicit label uses its name as the label. Subscripts do not.
    fileprivate func labels(at index: Int, byName: Bool) -> String {
        guard self[index] == "(" else { return "" }
        let labels = inside(index).map { self[$0] }.split(separator: ",").map { parameter in
            let names = parameter.prefix { $0 != ":" }
            let isLabelled = names.count < parameter.count && (byName || names.count > 1)
            return (isLabelled ? names.suffix(2).first ?? "_" : "_") + ":"
        }
        return "(\(labels.joined()))"
    }

    /// The name at `index`, or those of the tuple that begins there.
    fileprivate func boundNames(at index: Int) -> [String] {
        self[index] == "(" ? inside(index).map { self[$0] }.filter { $0 != "," } : [self[index]]
    }
}
