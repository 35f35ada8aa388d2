import Topology

package final class LDAPEvaluator {
    /// The maximum number of groups that one search for a nested group visits.
    private static let groupLimit = 1_000
    private static let anyEntry = "(objectClass=*)"

    private let directory: any LDAPDirectory
    private let variables: LDAPText.Variables
    private let groupBase: String
    /// The first group that was not found although its DN has no variable, so that it is probably misspelled.
    private(set) var missingGroup: String?
    private var userDN: String { variables["user_dn"] ?? "" }

    package init(_ directory: any LDAPDirectory, variables: LDAPText.Variables, groupBase: String) {
        self.directory = directory
        self.variables = variables
        self.groupBase = groupBase
    }

    /// Returns nil if the query has no answer, as for a group that does not exist. That denies even under `not`, so
    /// that a misspelled group of excluded users does not admit everybody.
    package func evaluate(_ query: LDAPQuery) throws -> Bool? {
        switch query {
        case .constant(let value): return value
        case .exists(let dn): return try entry(dn, matches: LDAPEvaluator.anyEntry)
        case .inGroup(let dn, let attribute):
            return recordingMissing(group: dn, try entry(dn, matches: LDAPText.filter(attribute, equals: userDN)))
        case .inNestedGroup(let dn, let attribute, let scope):
            return recordingMissing(group: dn, try isNestedMember(of: LDAPText.dn(dn, variables), attribute, scope))
        case .select(let branches):
            for branch in branches {
                guard let value = variables[branch.variable] else { return nil }
                if value.hasSameBytes(as: branch.value) { return try evaluate(branch.query) }
            }
            return nil
        case .not(let query): return try evaluate(query).map { !$0 }
        case .and(let queries): return try combine(queries, until: false) { try evaluate($0) }
        case .or(let queries): return try combine(queries, until: true) { try evaluate($0) }
        case .equals(let first, let second):
            guard let left = try values(first), let right = try values(second) else { return nil }
            let rightValues = Set(right.map { Array($0.utf8) })
            return left.contains { rightValues.contains(Array($0.utf8)) }
        case .match(let subject, let expression):
            guard let subjects = try values(subject), let patterns = try values(expression, fill: LDAPText.expression)
            else { return nil }
            return combine(patterns, until: true) { LDAPEvaluator.search($0, in: subjects) }
        }
    }

    private func recordingMissing<Answer>(group: String, _ answer: Answer?) -> Answer? {
        if answer == nil && !group.contains("${") { missingGroup = missingGroup ?? group }
        return answer
    }

    private func combine<Part>(_ parts: [Part], until shortCircuitValue: Bool, _ test: (Part) throws -> Bool?) rethrows
        -> Bool?
    {
        var result: Bool? = !shortCircuitValue
        for part in parts {
            let value = try test(part)
            if value == shortCircuitValue { return shortCircuitValue }
            if value == nil { result = nil }
        }
        return result
    }

    private func entry(_ pattern: String, matches filter: String) throws -> Bool? {
        try directory.search(LDAPText.dn(pattern, variables), .base, filter: filter, attribute: nil).map { !$0.isEmpty }
    }

    /// Returns nil for an attribute of an entry that does not exist.
    private func values(
        _ value: LDAPQuery.Value, fill: (String, LDAPText.Variables) -> String = { LDAPText.fill($0, $1) }
    ) throws -> [String]? {
        switch value {
        case .string(let pattern): return [fill(pattern, variables)]
        case .attribute(let pattern, let name):
            let dn = LDAPText.dn(pattern, variables)
            let attributeValues = try directory.search(dn, .base, filter: LDAPEvaluator.anyEntry, attribute: name)
            return recordingMissing(group: pattern, attributeValues)
        }
    }

    /// Searches upwards from the user, and visits each group once.
    private func isNestedMember(of group: String, _ attribute: String, _ scope: LDAPScope) throws -> Bool? {
        let target = LDAPText.comparable(dn: group)
        var pending = [userDN][...]
        var visitedGroups = Set<[UInt8]>()
        while let member = pending.popFirst() {
            let filter = LDAPText.filter(attribute, equals: member)
            guard let parents = try directory.search(groupBase, scope, filter: filter, attribute: nil) else {
                return nil
            }
            pending += parents.filter { visitedGroups.insert(LDAPText.comparable(dn: $0)).inserted }
            if visitedGroups.contains(target) { return true }
            guard visitedGroups.count <= LDAPEvaluator.groupLimit else {
                throw LDAPFailure("the user is in more than \(LDAPEvaluator.groupLimit) groups")
            }
        }
        return try directory.search(group, .base, filter: LDAPEvaluator.anyEntry, attribute: nil).map { _ in false }
    }

    /// Returns nil for an invalid expression.
    private static func search(_ expression: String, in subjects: [String]) -> Bool? {
        guard PermissionPattern.isValid(expression) else { return nil }
        return subjects.contains(where: PermissionPattern(expression).matches)
    }
}
