# Carries the state of the shell from one start line to the next. `scripts.py` sources this file before each line.

# __rashomon_declarations FILE: fill __rashomon_declared with the first line of each variable's declaration.
__rashomon_declarations() {
    local __rashomon_word __rashomon_flags __rashomon_rest __rashomon_name
    declare -gA __rashomon_declared=()
    declare -p >|"$1"
    while IFS=' ' read -r __rashomon_word __rashomon_flags __rashomon_rest; do
        __rashomon_name=${__rashomon_rest%%=*}
        case $__rashomon_name in
            # The shell maintains these itself.
            '' | _ | __rashomon_* | *[^[:alnum:]_]* | BASH | BASHOPTS | BASHPID | COMP_WORDBREAKS | DIRSTACK | FUNCNAME | GROUPS) ;;
            BASH_ALIASES | BASH_ARG[CV0]* | BASH_CMDS | BASH_COMMAND | BASH_LINENO | BASH_MONOSECONDS | BASH_SOURCE | BASH_SUBSHELL) ;;
            EPOCHREALTIME | EPOCHSECONDS | HISTCMD | LINENO | PIPESTATUS | PWD | RANDOM | SECONDS | SHELLOPTS | SRANDOM) ;;
            *) [[ $__rashomon_word != declare ]] || __rashomon_declared[$__rashomon_name]=$__rashomon_flags$__rashomon_rest ;;
        esac
    done <"$1"
}

# __rashomon_begin STATE: let the line save its state in this file. Inherited variables are left out, unless a line changes them.
__rashomon_begin() {
    __rashomon_state=$1
    __rashomon_declarations "$1.variables"
    declare -gA __rashomon_inherited=()
    for __rashomon_name in "${!__rashomon_declared[@]}"; do
        __rashomon_inherited[$__rashomon_name]=${__rashomon_declared[$__rashomon_name]}
    done
}

# __rashomon_print_state LAST_WORD ARGUMENTS...: print the commands that restore this shell.
__rashomon_print_state() {
    [[ -n $! ]] || echo '# no job'
    for __rashomon_index in {3..9} {11..19}; do # the shell uses descriptor 10
        [[ ! -e /proc/$$/fd/$__rashomon_index ]] || __rashomon_descriptors=$((__rashomon_descriptors + 1))
    done
    ((__rashomon_descriptors < 2)) || echo '# open descriptor' # the first is the output while this function runs
    echo '{'
    shopt -p
    echo '} 2>/dev/null' # some options are read-only
    printf 'cd -- %q || exit\n' "$PWD"
    for ((__rashomon_index = ${#DIRSTACK[@]} - 1; __rashomon_index > 0; __rashomon_index--)); do
        printf 'pushd -n -- %q >/dev/null\n' "${DIRSTACK[__rashomon_index]}"
    done
    umask -p
    for __rashomon_limit in -{S,H,S}{c,d,f,l,m,n,s,t,u,v}; do # a soft limit must stay below its hard limit
        printf '2>/dev/null ulimit %s ' "$__rashomon_limit"
        ulimit "$__rashomon_limit"
    done
    for __rashomon_name in "${!__rashomon_inherited[@]}"; do
        [[ ${__rashomon_declared[$__rashomon_name]} == "${__rashomon_inherited[$__rashomon_name]}" ]] ||
            printf 'unset -v %s\n' "$__rashomon_name"
    done
    for __rashomon_name in "${!__rashomon_declared[@]}"; do
        [[ ${__rashomon_declared[$__rashomon_name]} == "${__rashomon_inherited[$__rashomon_name]}" ]] ||
            declare -p "$__rashomon_name"
    done
    declare -p __rashomon_jobs
    printf 'BASH_ARGV0=%q\n__rashomon_last_word=%q\n' "$0" "$1"
    printf 'set --'
    (($# == 1)) || printf ' %q' "${@:2}"
    echo
    declare -f
    echo '{' # the aliases must not apply to these commands
    alias -p
    for __rashomon_option in "${__rashomon_options[@]}"; do
        [[ $__rashomon_option == xtrace || $__rashomon_option == verbose ]] || printf 'set -o %s\n' "$__rashomon_option"
    done
    echo '}'
}

# __rashomon_finish CODE LAST_WORD ARGUMENTS...: save the state of a line that has succeeded, and exit.
__rashomon_finish() {
    set +m # with job control, `wait` would return when a fault pauses the job
    IFS=: read -ra __rashomon_options <<<"$SHELLOPTS"
    set +aeuvx
    trap - EXIT ERR DEBUG RETURN # the script has not ended
    (($1 == 0)) || exit "$1"
    [[ -z $! ]] || __rashomon_jobs+=("$!")
    if [[ $__rashomon_state ]]; then
        __rashomon_declarations "$__rashomon_state.variables"
        __rashomon_print_state "${@:2}" >|"$__rashomon_state"
        : >|"$__rashomon_state.saved"
    fi
    [[ $! != "$__rashomon_awaited_job" ]] || exit 0
    exec >&- 2>&-
    builtin wait "$!" # a command that ends with `&` may still fail
    exit
}

# __rashomon_end_when_listening PORT...: end the line before its next command, once programs listen on all these ports.
__rashomon_end_when_listening() {
    __rashomon_ports=("$@")
    set -T
    trap '! __rashomon_is_listening || { ((BASH_SUBSHELL == 0)) || exit 0; __rashomon_finish 0; } 2>/dev/null' DEBUG
}

__rashomon_is_listening() {
    local __rashomon_table __rashomon_tables='' __rashomon_text __rashomon_port
    for __rashomon_table in /proc/net/{tcp,udp}{,6}; do
        read -rd '' __rashomon_text 2>/dev/null <"$__rashomon_table" || __rashomon_tables+=${__rashomon_text-}
    done
    for __rashomon_port in "${__rashomon_ports[@]}"; do
        printf -v __rashomon_text ':%04X 00000000' "$__rashomon_port" # a local port without a remote address
        [[ $__rashomon_tables == *"$__rashomon_text"* ]] || return 1
    done
}

# The jobs of earlier lines are not the children of this shell, so the builtin cannot wait for them.
wait() {
    local __rashomon_code=0 __rashomon_job
    builtin wait "$@" 2>/dev/null || __rashomon_code=$?
    __rashomon_awaited_job=${!:-}
    for __rashomon_job in "${@:-${__rashomon_jobs[@]}}"; do
        while builtin kill -0 "$__rashomon_job" 2>/dev/null; do sleep 0.05; done
    done
    return $((__rashomon_code == 127 ? 0 : __rashomon_code))
}

__rashomon_jobs=()
__rashomon_awaited_job=
__rashomon_last_word=
shopt -s expand_aliases # as in a terminal
