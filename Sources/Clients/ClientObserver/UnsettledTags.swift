/// Publishes that await their confirms, or deliveries that await their acknowledgements.
struct UnsettledTags<Value> {
    private(set) var open: [UInt64: Value] = [:]
    private var lowest: UInt64 = 1
    private(set) var highest: UInt64 = 0

    var count: Int { open.count }

    mutating func insert(_ value: Value, at tag: UInt64) {
        lowest = open.isEmpty ? tag : min(lowest, tag)
        open[tag] = value
        highest = max(highest, tag)
    }

    /// Removes one tag, or with `multiple` all tags up to it, and passes each removed value to `body`.
    mutating func settle(_ tag: UInt64, multiple: Bool, _ body: (Value) -> Void) {
        settleWithTags(tag, multiple: multiple) { body($1) }
    }

    mutating func settleWithTags(_ tag: UInt64, multiple: Bool, _ body: (UInt64, Value) -> Void) {
        guard multiple else { return open.removeValue(forKey: tag).map { body(tag, $0) } ?? () }
        let last = tag == 0 ? highest : min(tag, highest)
        guard lowest <= last else { return }
        if last - lowest > count {
            for tag in open.keys.filter({ $0 <= last }).sorted() { open.removeValue(forKey: tag).map { body(tag, $0) } }
        } else {
            for tag in lowest...last { open.removeValue(forKey: tag).map { body(tag, $0) } }
        }
        lowest = last
    }
}
