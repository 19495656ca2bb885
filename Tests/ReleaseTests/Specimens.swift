import FoundationEssentials
import Supervision

@testable import Postgres

/// Values of a type that together show all it can be: each case of each enum that is reachable from it, and
/// each optional both filled and left out. They are made by the types' own `init(from:)`, so no list of
/// fields is kept here.
final class Specimens {
    /// One value on the way, and the keys that it was read with.
    struct Part {
        let value: Any
        /// A struct has one type of keys. An enum with payloads has that of its cases, then the case's own.
        let keys: [any CodingKey.Type]
    }

    /// What every made-up text begins with, so that it can be told from the word of an enum.
    static let madeUp = "some-"

    private(set) var values: [any Codable] = []
    private(set) var parts: [Part] = []

    /// For each fork the way to take; the first where none is named.
    private var plan: [String: Int] = [:]
    private var plans: [[String: Int]] = [[:]]
    private var knownForks: Set<String> = []
    private var counter = 0

    init(of type: any Codable.Type) throws {
        while !plans.isEmpty {
            (plan, counter) = (plans.removeFirst(), 0)
            values.append(try make(type, at: Place(field: "value", owner: "")))
        }
    }

    /// The field that a value is made for.
    struct Place {
        let field: String
        let owner: String
    }

    /// The way to take now. The other ways of a new fork each get a specimen of their own.
    func choose(of count: Int, at fork: String) -> Int {
        if knownForks.insert(fork).inserted {
            plans += (1..<count).map { plan.merging([fork: $0]) { $1 } }
        }
        return plan[fork] ?? 0
    }

    func make<Value: Decodable>(_ type: Value.Type, at place: Place) throws -> Value {
        if let leaf = leaf(type, at: place) as? Value {
            if leaf is LSN { parts.append(Part(value: leaf, keys: [])) }
            return leaf
        }
        if type == [String: CollationRecord.Entry].self,
            let entries = [Self.madeUp + "key": try make(CollationRecord.Entry.self, at: place)] as? Value
        {
            return entries
        }
        let decoder = SpecimenDecoder(specimens: self, place: place)
        let value: Value
        if TypeFacts(type).isEnum, type is any RawRepresentable.Type {
            let cases = TypeFacts.cases(of: type)
            value = cases[choose(of: cases.count, at: "\(place.owner).\(place.field)")]
        } else {
            value = try Value(from: decoder)
        }
        if !TypeFacts(type).name.hasPrefix("Swift.") { parts.append(Part(value: value, keys: decoder.keys)) }
        return value
    }

    /// No two numbers are alike, and the wide ones fit into nothing narrower.
    private func leaf(_ type: Any.Type, at place: Place) -> Any {
        counter += 1
        if type == String.self { return Self.madeUp + place.field }
        if type == Bool.self { return true }
        if type == Int.self { return counter }
        if type == Int32.self { return Int32(counter) }
        if type == UInt16.self { return UInt16.max - UInt16(counter) }
        if type == UInt32.self { return UInt32.max - UInt32(counter) }
        if type == Int64.self { return 1 << 40 + Int64(counter) }
        if type == UInt64.self { return UInt64.max - UInt64(counter) }
        if type == Double.self { return Double(counter) + 0.5 }
        if type == Duration.self { return Duration.milliseconds(20_000 + counter) }
        if type == Data.self { return Data([0, 255, UInt8(truncatingIfNeeded: counter)]) }
        if type == LSN.self { return LSN(0xA_0500_0000 + UInt64(counter)) }
        if type == [String: String].self { return [Self.madeUp + "key": Self.madeUp + place.field] }
        if type == [String: Bool].self { return [Self.madeUp + "key": true] }
        if type == [String: UInt32].self { return [Self.madeUp + "key": UInt32.max] }
        // A consequence is a problem again.
        if place.field == "consequences" { return [Problem]() }
        return ()
    }
}
