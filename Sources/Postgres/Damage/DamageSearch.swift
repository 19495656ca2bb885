internal import Platform

/// Runs the searches for damaged pages that a `DamageRecord` requests, a little at a time. It also notices
/// when a known damaged page has been repaired.
struct DamageSearch {
    /// The maximum number of damaged files that are reported and checked for a repair. Further damaged files
    /// take their place as these files are repaired.
    static let mostShown = 3
    /// While a damaged page is known, the pause between two searches of a database is this many times as long
    /// as the last search took. Postgres counts a new failure whenever it reads that page, so the searches
    /// would otherwise run without a break.
    private static let restsForEach: Int64 = 10

    /// The scan of individual files that are suspect or may have been repaired; nil while none is running.
    private var ofSuspects: (keys: Set<String>, scan: PageScan)?
    /// The scan of the databases in which Postgres has counted a checksum failure; nil while none is running.
    private var ofFailures: (failures: [String: String], began: Instant, scan: PageScan)?
    /// The scan of all files after a clone; nil while none is running.
    private var ofClone: PageScan?
    private var restsUntil = Deadline.zero

    /// Continues the searches until the deadline, and stores the results in the `DamageRecord`. Suspect files
    /// come first, then databases with checksum failures, and then the files of a new clone.
    ///
    /// - Parameter checksClone: Whether to continue the scan of a new clone. It is false while the disk has
    ///   more urgent work.
    mutating func advance(
        under postmaster: Postmaster, _ layout: PageScan.ChecksumParameters, checksClone: Bool,
        until deadline: Deadline
    ) throws {
        let instance = postmaster.instance
        let record = DamageRecord.of(instance)
        try begin(record, layout, at: instance)
        var (next, pages) = (self, record.pages)
        try next.ofSuspects?.scan.advance(&pages, until: deadline)
        try next.ofFailures?.scan.advance(&pages, until: deadline)
        if checksClone { try next.ofClone?.advance(&pages, until: deadline) }
        if record.isCloneUnchecked, let path = pages.keys.min() {
            try PreviousDataDirectory(instance: instance).keep(
                because: "the new clone that replaced this directory has a damaged page in \(path)")
        }
        self = next
        DamageRecord.change(instance) { record in
            // If the postmaster has exited, a clone may have replaced both the data files and the record. The
            // results would then describe the old files, so they are discarded.
            if postmaster.isRunning { conclude(&record, finding: pages) }
        }
    }

    private mutating func begin(
        _ record: DamageRecord, _ layout: PageScan.ChecksumParameters, at instance: PostgresInstance
    ) throws {
        if ofSuspects == nil {
            let reader = PageScan(layout, sparesRecent: false, at: instance)
            // If the recorded page of a file is no longer damaged, the whole file is scanned again, because
            // it may have another damaged page.
            var files = try record.reportedPages.filter { try !reader.isDamaged($0.page, of: $0.file) }.map(
                \.file)
            let directories = record.suspects.isEmpty ? [] : try RelationFile.directories(of: instance)
            for key in record.suspects {
                let places = directories.filter { $0.split(separator: "/").last == key.prefix { $0 != "/" } }
                files += places.compactMap { RelationFile("\($0)/\(key.split(separator: "/").last ?? "")") }
            }
            ofSuspects = (record.suspects, PageScan(files: files, layout, sparesRecent: true, at: instance))
        }
        if ofFailures == nil, !record.unexplained.isEmpty, record.pages.isEmpty || restsUntil.isPast {
            let directories = try RelationFile.directories(of: instance).filter {
                record.unexplained[String($0.split(separator: "/").last ?? "")] != nil
            }
            let scan = PageScan(directories: directories, layout, sparesRecent: false, at: instance)
            ofFailures = (record.unexplained, BootClock.now(), scan)
        }
        if ofClone == nil, record.isCloneUnchecked {
            let directories = try RelationFile.directories(of: instance)
            ofClone = PageScan(directories: directories, layout, sparesRecent: true, at: instance)
        }
    }

    private mutating func conclude(_ record: inout DamageRecord, finding pages: [String: UInt32]) {
        record.pages = pages
        if let (keys, scan) = ofSuspects, scan.isDone {
            record.suspects.subtract(keys)
            ofSuspects = nil
        }
        if let (failures, began, scan) = ofFailures, scan.isDone {
            record.unexplained = record.unexplained.filter { failures[$0.key] != $0.value }
            (ofFailures, restsUntil) = (nil, BootClock.now() + began.elapsed * Self.restsForEach)
            if pages.isEmpty {
                Log.warning(
                    "a scan found no damaged page on disk, although Postgres counted a checksum "
                        + "failure earlier. If this happens again, check this machine's disk and memory")
            }
        }
        if ofClone?.isDone == true { (ofClone, record.isCloneUnchecked) = (nil, false) }
    }
}

extension DamageRecord {
    var reportedPages: [(file: RelationFile, page: UInt32)] {
        pages.sorted { $0.key < $1.key }.prefix(DamageSearch.mostShown).compactMap { path, page in
            RelationFile(path).map { ($0, page) }
        }
    }
}
