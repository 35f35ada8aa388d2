import Foundation

/// Keeps a cluster its owner's while single steps run as root.
///
/// Under `sudo`, this program works with the owner's effective IDs, so every file that it creates is the owner's. Its
/// real user stays root, which the tools for packet filters and mounts get back. Nodes lose it for good.
package enum Privileges {
    /// The user whom `sudo` was called by. A root shell has the variable too, and there this program may lie in a
    /// directory that is closed to that user.
    static var caller: uid_t? {
        guard getuid() == 0, let user = Invocation.variable("SUDO_UID").flatMap({ uid_t($0) }) else { return nil }
        let paths = Files.ancestors(of: Invocation.executable)
        return paths.compactMap(Files.status).allSatisfy { $0.st_uid == user || $0.st_mode & S_IXOTH != 0 } ? user : nil
    }

    /// Whether this program runs as root on behalf of another user.
    static var isSetAside: Bool { getuid() == 0 && geteuid() != 0 }

    /// Acts as the owner of a cluster's directory from now on, if this program runs as root. It stays root if nobody
    /// else can reach the directory or this program, as in root's home.
    static func becomeOwner(of directory: String) throws(LocalFailure) {
        let paths = [Files.resolved(directory) ?? "/", Invocation.executable].flatMap { Files.ancestors(of: $0) }
        guard paths.compactMap(Files.status).allSatisfy({ $0.st_uid != 0 || $0.st_mode & (S_IXGRP | S_IXOTH) != 0 })
        else { return }
        if let status = Files.status(directory) { return try become(status.st_uid, group: status.st_gid) }
        try becomeCaller(toCreateIn: Files.ancestors(of: directory).first(where: Files.exists) ?? "/")
    }

    /// Acts as the caller of `sudo` from now on, if that user can create something in the directory.
    static func becomeCaller(toCreateIn parent: String) throws(LocalFailure) {
        guard let caller, let status = Files.status(parent), status.st_uid == caller || status.st_mode & S_IWOTH != 0
        else { return }
        try become(caller, group: Invocation.variable("SUDO_GID").flatMap { gid_t($0) } ?? caller)
    }

    /// - Parameter group: counts only for a user without an account.
    private static func become(_ user: uid_t, group: gid_t) throws(LocalFailure) {
        guard geteuid() == 0, user != 0 else { return }
        var group = group
        if let account = getpwuid(user)?.pointee {
            group = account.pw_gid
            initgroups(account.pw_name, group)
        } else {
            setgroups(1, &group)
        }
        guard setegid(group) == 0, seteuid(user) == 0 else { throw .system("act as user \(user)") }
    }

    /// Gives those of the files that are root's to the owner, without the contents of directories. It skips a path
    /// with a symbolic link, which could lead out of the cluster.
    static func reclaim(_ paths: [String]) throws(LocalFailure) {
        let owned = paths.filter { Files.status($0)?.st_uid == 0 && Files.resolved($0) == $0 }
        guard isSetAside, !owned.isEmpty else { return }
        try rootTool("chown", ["-h", "--from=0", "\(geteuid()):\(getegid())"] + owned, package: "coreutils")
            .run(to: "return \(owned[0]) to its owner")
    }

    /// Returns a command that starts as root, and runs `arguments` without any way back to it.
    static func commandAsOwner(_ arguments: [String]) -> [String] {
        guard isSetAside else { return arguments }
        return [Invocation.executable, "local", "run-as", "\(geteuid())", "\(getegid())", "--"] + arguments
    }

    /// Replaces this program. It is the other half of `commandAsOwner`.
    package static func execute(_ arguments: [String], user: UInt32, group: UInt32) throws(LocalFailure) {
        guard !arguments.isEmpty else { throw .failed("there is no command to run") }
        guard setgid(group) == 0, setuid(user) == 0 else { throw .system("act as user \(user)") }
        // The concurrency runtime blocks signals on its threads, and the program would inherit that.
        var none = sigset_t()
        sigemptyset(&none)
        pthread_sigmask(SIG_SETMASK, &none, nil)
        execvp(arguments[0], arguments.map { strdup($0) } + [nil])
        throw .system("run \(arguments[0])")
    }

    /// Whether tools can run as root without a password.
    package static var hasRoot: Bool {
        guard getuid() != 0 else { return true }
        return path(of: "sudo").flatMap { try? Subprocess([$0, "-n", "true"]).run() }?.status == 0
    }

    /// Like `hasRoot`, but it lets `sudo` ask a user at a terminal for the password. `sudo` then remembers the answer.
    ///
    /// - Parameter purpose: a clause such as "a disk can be frozen".
    package static func askForRoot(_ purpose: String) -> Bool {
        if hasRoot { return true }
        guard let sudo = path(of: "sudo"), isatty(STDIN_FILENO) == 1, tcgetpgrp(STDIN_FILENO) == getpgrp() else {
            return false
        }
        Output.warn("\(purpose) only by root, so sudo asks for your password")
        return (try? Subprocess([sudo, "-v"]).start(.foreground)).flatMap { Subprocess.status(of: $0, waits: true) }
            == 0
    }

    package static func requireRoot(_ purpose: String) throws(LocalFailure) {
        guard askForRoot(purpose) else {
            throw .failed("\(purpose) only by root; run the command as root or with sudo")
        }
    }

    /// Finds a tool, also in the directories that only root usually has on its path.
    static func path(of tool: String) -> String? {
        let directories = (Invocation.variable("PATH") ?? "").split(separator: ":").map(String.init)
        return (directories + ["/usr/sbin", "/sbin", "/usr/bin", "/bin"]).map { "\($0)/\(tool)" }
            .first { access($0, X_OK) == 0 }
    }

    /// - Parameter package: the Debian package that has the tool.
    static func tool(_ name: String, _ arguments: [String], package: String) throws(LocalFailure) -> Subprocess {
        guard let path = path(of: name) else {
            throw .failed("\(name) is missing; on Debian and Ubuntu: apt-get install \(package)")
        }
        return Subprocess([path] + arguments)
    }

    static func rootTool(_ name: String, _ arguments: [String], package: String) throws(LocalFailure) -> Subprocess {
        try asRoot(tool(name, arguments, package: package).arguments)
    }

    static func asRoot(_ plain: [String]) throws(LocalFailure) -> Subprocess {
        var command = getuid() == 0 ? Subprocess(plain) : try tool("sudo", ["-n"] + plain, package: "sudo")
        command.keepsRoot = true
        return command
    }
}

extension Subprocess {
    /// Runs a tool that has to succeed.
    ///
    /// - Parameter action: what cannot be done otherwise.
    @discardableResult
    func run(to action: String) throws(LocalFailure) -> String {
        let result = try run()
        guard result.status == 0 else { throw .failed("cannot \(action): \(result.lastLine)") }
        return result.output
    }
}
