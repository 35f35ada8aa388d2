import TestSeeds

/// The seeds with which every version of the machine is compared with the model.
enum ModelSeeds {
    /// Each choice has seeds without rules, which are those below 10.
    static var selected: [UInt64] { TestSeeds.isSampled ? [8, 12] : Array(TestSeeds.isLong ? 0..<40 : 7..<17) }
}
