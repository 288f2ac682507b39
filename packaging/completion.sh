# Prints the words that can follow, one on each line. The program lists them in its own help.
# $1: insic or insid; $2: the words before the cursor; $3: the word at the cursor
_insi_words()
{
    case ${1##*/} in
    insic) "$1" help --all ;;
    *) "$1" --help ;;
    esac 2>/dev/null | awk -v program="${1##*/}" -v before="$2" -v typed="$3" '
    {
        sub("^  " program " ", "  ")
        if (program == "insic" && /^ +\[--/) { # the conditions of the command above
            usage[lines] = usage[lines] $0
            all = all $0 " "
        }
        if (!/^  [^ ]/) next
        sub(/^  /, "")
        sub(/  .*/, "")
        usage[++lines] = $0
        all = all " " $0 " "
    }
    END {
        count = split(before, word, " ")
        for (i = 1; i <= count; i++)
            if (word[i] == "--") exit # the rest is not for this program
            else if (word[i] !~ /^-/) path = path word[i] " "
            else if (match(all, "[[ ]" word[i] " [^][ -]")) i++ # the value of this flag
        for (i = 1; i <= lines; i++) { # the longest name of a command that the words begin with
            name = usage[i] " "
            sub(/ [^a-z].*/, " ", name)
            if (index(path, name) == 1 && length(name) > length(command)) command = name
        }
        if (typed ~ /^-/ && command != "") path = command # flags may follow its arguments
        for (i = 1; i <= lines; i++) {
            is_command = index(usage[i] " ", path) == 1
            rest = substr(usage[i], length(path) + 1)
            is_general = usage[i] ~ /^-/ && (path == "" || program == "insic")
            if (typed !~ /^-/) {
                if (is_command && match(rest, /^[a-z]+/)) print substr(rest, 1, RLENGTH)
            } else if (is_general || is_command && path != "")
                while (match(usage[i], /--[a-z-]+/)) {
                    print substr(usage[i], RSTART, RLENGTH)
                    usage[i] = substr(usage[i], RSTART + RLENGTH)
                }
        }
    }' | sort -u
}
