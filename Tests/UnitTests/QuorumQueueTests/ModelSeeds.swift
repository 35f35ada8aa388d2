import TestSeeds

/// The seeds with which every version of the machine is compared with the model.
enum ModelSeeds {
    /// Seeds below 10 run without queue rules. Every selection includes at least one.
    static var selected: [UInt64] { TestSeeds.isSampled ? [8, 12] : Array(TestSeeds.isLong ? 0..<40 : 7..<17) }
}
