# The licences and notices of what is linked into the executable. Sourced by Cluster/package.
# shellcheck shell=bash disable=SC2154 # Cluster/package sets scratch and PACKAGING.

# licence_files SOURCES: of the Swift packages whose sources are there, of Swift's runtime, and of the libraries.
licence_files() {
    local runtime name pcre2=$scratch/static/pcre2/copyright
    # That file exists if the script static-libraries has built PCRE2 from source.
    [ -f "$pcre2" ] || pcre2=/usr/share/doc/libpcre2-dev/copyright
    [ -z "$1" ] || find "$1/" \( -name Tests -o -name .git \) -prune -o -type f \
        \( -iname 'LICEN[CS]E*' -o -iname 'NOTICE*' \) -print | sort
    runtime=$(swiftc -print-target-info 2>/dev/null | sed -n 's/.*"runtimeResourcePath": "\(.*\)".*/\1/p' || true)
    # Foundation brings an ICU of its own.
    for name in "$runtime/../../share/swift/LICENSE.txt" "$pcre2" \
        /usr/share/doc/{libssl-dev,liblz4-dev,libstdc++-12-dev,libicu-dev}/copyright; do
        if [ -f "$name" ]; then echo "$name"; else echo "${0##*/}: without the licence in $name" >&2; fi
    done
}

# licences: the statement about Warren itself, then each text once, below the names of all that have it.
licences() {
    local place sources='' name sum file text texts=()
    local -A holders=()
    # Where the build, or that of the other scripts, has the Swift packages.
    for place in "$ROOT/.build" "$scratch"; do [ ! -d "$place/checkouts" ] || sources=$place/checkouts; done
    [ -n "$sources" ] || echo "${0##*/}: without the Swift packages' licences; 'swift package resolve' brings them" >&2
    while read -r sum file; do
        case $file in
        "${sources:-none}"/*) name=${file#"$sources/"} name=${name%%/*} ;;
        "$scratch"/static/pcre2/*) name=libpcre2 ;;
        /usr/share/doc/*) name=$(basename "$(dirname "$file")" -dev) ;;
        *) name="the Swift runtime" ;;
        esac
        [ -n "${holders[$sum]:-}" ] || texts+=("$sum:$file")
        holders[$sum]+="${holders[$sum]:+, }$name"
    done < <(licence_files "$sources" | tr '\n' '\0' | xargs -0r sha256sum)
    cat "$PACKAGING/copyright"
    echo "Warren's executables contain these works, under the licences that follow their names."
    for text in "${texts[@]}"; do
        printf '\n%s\n' "$(printf '=%.0s' {1..80})"
        fold -s -w 80 <<<"${holders[${text%%:*}]}"
        echo
        cat "${text#*:}"
    done
}
