/// A table by hashes that forgets the entries that have not been written for longest.
struct RecentTable<Value> {
    private let generationSize: Int
    private var new: [Int: Value] = [:]
    private var old: [Int: Value] = [:]

    /// - Parameter generationSize: the table keeps between this many entries and twice as many.
    init(generationSize: Int) { self.generationSize = generationSize }

    subscript(key: Int) -> Value? {
        get { new[key] ?? old[key] }
        set {
            if new.count >= generationSize { (new, old) = ([:], new) }
            new[key] = newValue
            if !old.isEmpty { old[key] = nil }
        }
    }

    var values: some Sequence<Value> { [old.values, new.values].joined() }
}
