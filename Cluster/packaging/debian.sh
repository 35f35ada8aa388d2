# A package for Debian and what comes of it. Sourced by Cluster/package.
# shellcheck shell=bash disable=SC2154 # Cluster/package sets contents, binary and release.

# library_packages EXECUTABLE: the packages with the libraries that it needs, and their versions.
library_packages() {
    local place=$contents/shlibs foreign
    mkdir -p "$place/debian"
    touch "$place/debian/control"
    (cd "$place" && dpkg-shlibdeps -O --ignore-missing-info -e"$1" 2>warnings | sed -n 's/^shlibs:Depends=//p') ||
        die "dpkg-shlibdeps: $(tail -n 1 "$place/warnings")"
    foreign=$(readelf -d "$1" | grep -o 'libswift[A-Za-z]*\.so' || true)
    [ -z "$foreign" ] || echo "${0##*/}: $binary needs Swift's libraries wherever the package is installed" >&2
}

# manual EXECUTABLE: a page for man(1), of what `--help` says of each command.
manual() {
    local command
    printf '.TH WARREN 1 "" "Warren %s"\n.SH NAME\nwarren \\- message broker with replicated queues\n' "$release"
    printf '.SH COMMANDS\n'
    for command in "" $("$1" --help | sed -n '/SUBCOMMANDS:$/,/^$/s/^  \([a-z][a-z0-9-]*\).*/\1/p'); do
        printf '.SS "warren%s"\n.EX\n' "${command:+ $command}"
        "$1" ${command:+"$command"} --help | sed 's/\\/\\e/g; s/-/\\-/g; s/^[.'\'']/\\\&&/'
        echo .EE
    done
    cat "$PACKAGING/debian/manual"
}

# put FILE: standard input as a file of the package.
put() { install -D -m 644 /dev/stdin "$contents/debian/$1"; }

# make_debian_package EXECUTABLE FILE
make_debian_package() {
    command -v dpkg-shlibdeps >/dev/null ||
        die "dpkg-shlibdeps is missing; on Debian and Ubuntu: apt-get install dpkg-dev"
    local root=$contents/debian version=${release/-/\~} libraries built_using=
    local maintainer="${DEBFULLNAME:-Warren} <${DEBEMAIL:-warren@localhost}>"
    mkdir -p "$root/DEBIAN" "$root/etc/warren/conf.d"
    install -D -m 755 "$1" "$root/usr/bin/warren"
    [ ! -e "$contents/simulator" ] || install -m 755 "$contents/simulator" "$root/usr/bin/warren-simulator"
    put etc/warren/warren.conf <"$PACKAGING/warren.conf"
    put etc/logrotate.d/warren <"$PACKAGING/debian/logrotate"
    sed '1{/^#/d}; s|/usr/local/bin/|/usr/bin/|' "$PACKAGING/warren.service" | put usr/lib/systemd/system/warren.service
    put usr/share/lintian/overrides/warren <"$PACKAGING/debian/lintian-overrides"
    licences | put usr/share/doc/warren/copyright
    copy_manual "$root/usr/share/doc/warren"
    printf 'warren (%s) stable; urgency=medium\n\n  * Release %s.\n\n -- %s  %s\n' \
        "$version" "$release" "$maintainer" "$(date -R)" | gzip -9n | put usr/share/doc/warren/changelog.gz
    manual "$1" | gzip -9n | put usr/share/man/man1/warren.1.gz
    [ ! -e "$contents/simulator" ] || ln -s warren.1.gz "$root/usr/share/man/man1/warren-simulator.1.gz"
    "$1" --generate-completion-script bash | sed '1{/^#!/d}' | put usr/share/bash-completion/completions/warren
    "$1" --generate-completion-script zsh | put usr/share/zsh/vendor-completions/_warren
    "$1" --generate-completion-script fish | put usr/share/fish/vendor_completions.d/warren.fish

    install -m 755 "$PACKAGING"/debian/{postinst,prerm,postrm} "$root/DEBIAN/"
    libraries=$(library_packages "$1")
    # Only a release build records its static libraries. Without the record, the field is left out.
    [ ! -f "$binary.built-using" ] || built_using=$(<"$binary.built-using")
    (cd "$root" && find etc -type f -printf '/%p\n' | sort >DEBIAN/conffiles &&
        find usr -type f -print0 | sort -z | xargs -0 md5sum >DEBIAN/md5sums)
    sed -e "s|@version@|$version|; s|@architecture@|$(dpkg --print-architecture)|; s|@maintainer@|$maintainer|" \
        -e "s|@size@|$(du -sk --exclude=DEBIAN "$root" | cut -f1)|; s|@libraries@|$libraries|" \
        -e "s|@built-using@|$built_using|; /^Static-Built-Using: $/d" \
        "$PACKAGING/debian/control" >"$root/DEBIAN/control"
    # Older systems cannot unpack zstd, which some newer ones use by default.
    dpkg-deb --root-owner-group -Z"${DPKG_DEB_COMPRESSOR_TYPE:-xz}" --build "$root" "$2" >&2 ||
        die "dpkg-deb made no package"
}
