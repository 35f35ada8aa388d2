/// A name with normalized case and separators, so that keys and variables can be compared.
struct Spelling: Sendable {
    /// The maximum edit distance at which a name is still recognized.
    static let limit = 2

    private let letters: ArraySlice<UInt8>

    init(_ name: String) {
        let dot = UInt8(ascii: ".")
        let dash = UInt8(ascii: "-")
        letters = name.lowercased().utf8.map { $0 == dot || $0 == dash ? UInt8(ascii: "_") : $0 }[...]
    }

    /// The number of changed, missing, additional or swapped letters; nil if there are too many.
    func distance(to other: Spelling, limit: Int = Spelling.limit) -> Int? {
        Spelling.distance(letters, other.letters, limit: limit)
    }

    /// The prefixes of this name that are most similar to `prefix` and leave at least one letter, most likely first.
    ///
    /// A prefix that is followed by a number ranks first, and a prefix that ends with a separator ranks second.
    func closestPrefixes(candidates prefix: Spelling) -> (distance: Int, lengths: [Int])? {
        let digits = UInt8(ascii: "0")...UInt8(ascii: "9")
        func rank(_ length: Int) -> Int {
            if digits.contains(letters[length]) && !digits.contains(letters[length - 1]) { return 0 }
            return letters[length - 1] == UInt8(ascii: "_") ? 1 : 2
        }
        let candidates = [0, -1, 1, -2, 2].compactMap { shift -> (distance: Int, length: Int)? in
            let length = prefix.letters.count + shift
            guard length > 0, length < letters.count, !UTF8.isContinuation(letters[length]) else { return nil }
            return Spelling.distance(letters.prefix(length), prefix.letters, limit: Spelling.limit).map { ($0, length) }
        }
        guard let minimum = candidates.map(\.distance).min() else { return nil }
        return (minimum, candidates.filter { $0.distance == minimum }.map(\.length).sorted { rank($0) < rank($1) })
    }

    private static func distance(_ one: ArraySlice<UInt8>, _ other: ArraySlice<UInt8>, limit: Int) -> Int? {
        guard abs(one.count - other.count) <= limit else { return nil }
        var (one, other) = (one, other)
        while let letter = one.first, letter == other.first {
            one.removeFirst()
            other.removeFirst()
        }
        guard !one.isEmpty && !other.isEmpty else { return one.count + other.count }
        guard limit > 0 else { return nil }
        var edits = [(1, 1), (0, 1), (1, 0)]
        if one.prefix(2).elementsEqual(other.prefix(2).reversed()) { edits.append((2, 2)) }
        return edits.compactMap { distance(one.dropFirst($0), other.dropFirst($1), limit: limit - 1) }.min()
            .map { $0 + 1 }
    }
}

extension String {
    /// The most similar of `names`, as a suggestion; nil if none is similar.
    func nearest(of names: [String]) -> String? {
        let spelling = Spelling(self)
        let limit = Swift.max(1, Swift.min(3, count / 4))
        return names.compactMap { name in spelling.distance(to: Spelling(name), limit: limit).map { (name, $0) } }
            .min { $0.1 < $1.1 }?.0
    }
}
