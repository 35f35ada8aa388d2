import Foundation

/// Keeps a cluster's files owned by its user, while individual steps run as root.
///
/// Under `sudo`, this program takes the owner's effective IDs, so the files that it creates belong to the owner. Its
/// real user stays root, so packet filter and mount tools can run as root. Nodes drop root permanently.
package enum Privileges {
    /// The user who called `sudo`. Nil if that user cannot reach this executable, as can happen in a root shell.
    static var caller: uid_t? {
        guard getuid() == 0, let user = Invocation.variable("SUDO_UID").flatMap({ uid_t($0) }) else { return nil }
        let paths = Files.ancestors(of: Invocation.executable)
        return paths.compactMap(Files.status).allSatisfy { $0.st_uid == user || $0.st_mode & S_IXOTH != 0 } ? user : nil
    }

    /// Whether the real user is root and the effective user is not.
    static var runsAsOwner: Bool { getuid() == 0 && geteuid() != 0 }

    /// As root, switches to the owner of a cluster's directory. Stays root if no other user can reach the directory or
    /// this executable, as in root's home.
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

    /// - Parameter group: used only for a user without an account.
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

    /// Changes the owner of those files that belong to root, without descending into directories. Skips a path with a
    /// symbolic link, which could lead out of the cluster.
    static func reclaim(_ paths: [String]) throws(LocalFailure) {
        let rootOwnedPaths = paths.filter { Files.status($0)?.st_uid == 0 && Files.resolved($0) == $0 }
        guard runsAsOwner, !rootOwnedPaths.isEmpty else { return }
        try rootTool("chown", ["-h", "--from=0", "\(geteuid()):\(getegid())"] + rootOwnedPaths, package: "coreutils")
            .run(to: "return \(rootOwnedPaths[0]) to its owner")
    }

    /// Returns a command that starts as root, drops root permanently, and runs `arguments`.
    static func commandAsOwner(_ arguments: [String]) -> [String] {
        guard runsAsOwner else { return arguments }
        return [Invocation.executable, "local", "run-as", "\(geteuid())", "\(getegid())", "--"] + arguments
    }

    /// Implements `local run-as` for `commandAsOwner`: drops root and executes `arguments` in place of this program.
    package static func execute(_ arguments: [String], user: UInt32, group: UInt32) throws(LocalFailure) {
        guard !arguments.isEmpty else { throw .failed("there is no command to run") }
        guard setgid(group) == 0, setuid(user) == 0 else { throw .system("act as user \(user)") }
        // The concurrency runtime blocks signals on its threads, and the program would inherit that.
        var emptySignalSet = sigset_t()
        sigemptyset(&emptySignalSet)
        pthread_sigmask(SIG_SETMASK, &emptySignalSet, nil)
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

    static func asRoot(_ commandLine: [String]) throws(LocalFailure) -> Subprocess {
        var command = getuid() == 0 ? Subprocess(commandLine) : try tool("sudo", ["-n"] + commandLine, package: "sudo")
        command.keepsRoot = true
        return command
    }
}

extension Subprocess {
    /// Runs a tool that has to succeed.
    ///
    /// - Parameter action: completes the error message "cannot …".
    @discardableResult
    func run(to action: String) throws(LocalFailure) -> String {
        let result = try run()
        guard result.status == 0 else { throw .failed("cannot \(action): \(result.lastLine)") }
        return result.output
    }
}
