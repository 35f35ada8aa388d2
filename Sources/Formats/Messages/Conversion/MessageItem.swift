import AMQP
import Primitives

/// One property, header or annotation of a message.
protocol MessageItem {
    /// Where the item is in its message. Items with the same name in the same section have the same slot.
    var slot: Bytes { get }
    /// The value as AMQP 0-9-1 would have it.
    var fieldValue: FieldValue { get }
    /// Whether the two items have the same slot, type and value.
    func isIdentical(to other: Self) -> Bool
}

/// Converts the items of a message to another protocol, so that converting them back restores them.
///
/// An item that does not survive `forward` and `backward` is also returned as an *original*, which the caller attaches
/// to the converted message. When that message is converted back, each original replaces the item that it had become,
/// unless an application has changed or removed that item.
struct ItemConversion<Source: MessageItem, Target: MessageItem> {
    let forward: (Source) -> Target?
    let backward: (Target) -> Source?

    /// - Parameter attached: the originals that an earlier conversion in the other direction attached to the message.
    func convert(_ items: [Source], restoring attached: [Target]) -> (items: [Target], originals: [Source]) {
        var remaining = items
        var restored: [Target] = []
        if !attached.isEmpty { (remaining, restored) = restore(attached, among: items) }
        var converted: [Target] = []
        var originals: [Source] = []
        for group in ItemGroup.groups(of: remaining, convertedBy: forward) {
            if let convertedItem = group.convertedItem { converted.append(convertedItem) }
            let isReversible =
                group.members.count == 1
                && group.convertedItem.flatMap(backward)?.isIdentical(to: group.members[0]) == true
            if !isReversible { originals += group.members }
        }
        guard !restored.isEmpty else { return (converted, originals) }
        let usedSlots = Set(converted.map(\.slot))
        return (converted + restored.filter { !usedSlots.contains($0.slot) }, originals)
    }

    /// Returns the originals that still apply, and the items that none of them replaces.
    private func restore(_ attached: [Target], among items: [Source]) -> (remaining: [Source], restored: [Target]) {
        let slots = items.map(\.slot)
        let indexes = Dictionary(zip(slots, items.indices)) { first, _ in first }
        var replacedIndexes = Set<Int>()
        var restored: [Target] = []
        for group in ItemGroup.groups(of: attached, convertedBy: backward) {
            if let convertedItem = group.convertedItem {
                guard let index = indexes[convertedItem.slot],
                    items[index].fieldValue.isEquivalent(to: convertedItem.fieldValue)
                else { continue }
                replacedIndexes.insert(index)
            }
            restored += group.members
        }
        return (items.indices.filter { !replacedIndexes.contains($0) }.map { items[$0] }, restored)
    }
}

/// Items that have the same slot before or after a conversion. Only the first one is converted.
private struct ItemGroup<Source: MessageItem, Target: MessageItem> {
    /// The conversion of the first member; nil if the other protocol cannot represent it.
    let convertedItem: Target?
    var members: [Source] = []

    static func groups(of items: [Source], convertedBy convert: (Source) -> Target?) -> [ItemGroup] {
        var groups: [ItemGroup] = []
        var bySource: [Bytes: Int] = [:]
        var byTarget: [Bytes: Int] = [:]
        for item in items {
            let slot = item.slot
            let convertedItem = convert(item)
            let target = convertedItem?.slot
            let index = bySource[slot] ?? target.flatMap { byTarget[$0] } ?? groups.count
            if index == groups.count {
                groups.append(ItemGroup(convertedItem: convertedItem))
                if let target { byTarget[target] = index }
            }
            bySource[slot] = index
            groups[index].members.append(item)
        }
        return groups
    }
}

extension Bytes {
    init(written write: (inout ByteWriter) -> Void) {
        var writer = ByteWriter()
        write(&writer)
        self = writer.take()
    }
}

extension FieldValue {
    var rawBytes: Bytes? {
        if case .bytes(let bytes) = self { return bytes }
        return longString
    }

    /// Compares values as an application sees them. Client libraries may change the width of a number and the order of
    /// a table when they republish a message.
    fileprivate func isEquivalent(to other: FieldValue) -> Bool {
        if let integer { return integer == other.integer }
        if let rawBytes { return rawBytes == other.rawBytes }
        switch (self, other) {
        case (.float(let number), _): return FieldValue.double(Double(number)).isEquivalent(to: other)
        case (_, .float(let number)): return isEquivalent(to: .double(Double(number)))
        case (.double(let first), .double(let second)): return first == second || first.isNaN && second.isNaN
        case (.array(let first), .array(let second)): return first.elementsEqual(second) { $0.isEquivalent(to: $1) }
        case (.table(let first), .table(let second)):
            return first.sortedFields.elementsEqual(second.sortedFields) {
                $0.name == $1.name && $0.value.isEquivalent(to: $1.value)
            }
        default: return self == other
        }
    }
}

extension FieldTable {
    fileprivate var sortedFields: [Field] { fields.sorted { $0.name.utf8.lexicographicallyPrecedes($1.name.utf8) } }
}
