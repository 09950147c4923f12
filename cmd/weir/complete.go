package main

import (
	"context"
	"fmt"
	"io"
	"reflect"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/weir-lb/weir/node/control"
)

// completion implements `weir completion SHELL`. The script that it prints calls `weir completion words WORD...` with
// the words before the cursor. The last word, possibly empty, is the one being typed.
func completion(args []string, stdout, stderr io.Writer) int {
	scripts := map[string]string{"bash": bashCompletion, "zsh": zshCompletion, "fish": fishCompletion}
	switch {
	case len(args) > 1 && args[0] == "words":
		last := args[len(args)-1]
		for _, c := range candidates(args[1:len(args)-1], last) {
			if strings.HasPrefix(c.word, last) && !strings.ContainsFunc(c.word, isShellSpecial) {
				fmt.Fprintf(stdout, "%s\t%s\n", c.word, printable(c.about))
			}
		}
		return 0
	case len(args) == 1 && scripts[args[0]] != "":
		fmt.Fprint(stdout, scripts[args[0]])
		return 0
	}
	fmt.Fprintln(stderr, "weir: usage: weir completion bash|zsh|fish")
	return exitUsage
}

// isShellSpecial reports whether a shell might interpret r specially.
func isShellSpecial(r rune) bool {
	return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_.:/[]=%@+,", r)
}

const bashCompletion = `# completion of weir for bash: source <(weir completion bash)
_weir() {
    local line=${COMP_LINE:0:COMP_POINT} words word
    read -ra words <<< "$line"
    [[ $line == *[[:space:]] ]] && words+=("")
    local known=$(( ${#words[-1]} - ${#2} )) # bash begins a new word at each colon
    COMPREPLY=()
    while IFS=$'\t' read -r word _; do
        COMPREPLY+=("${word:known}")
    done < <("$1" completion words "${words[@]:1}" 2>/dev/null)
    if [[ ${#COMPREPLY[@]} == 1 && ${COMPREPLY[0]} == *= ]]; then
        compopt -o nospace 2>/dev/null
    fi
}
complete -o default -F _weir weir
`

const zshCompletion = `#compdef weir
# completion of weir for zsh, after compinit: source <(weir completion zsh)
_weir() {
    local line tab=$'\t'
    local -a list space
    for line in "${(@f)$("${words[1]}" completion words "${(@)words[2,CURRENT]}" 2>/dev/null)}"; do
        [[ -n $line ]] && list+=("${${line%%$tab*}//:/\\:}:${line#*$tab}")
    done
    [[ $#list == 1 && $list[1] == *=:* ]] && space=(-S '')
    if (( $#list )); then _describe weir list $space; else _files; fi
}
if [[ $funcstack[1] == _weir ]]; then # a file in fpath, of which zsh makes this function when it is first asked
    _weir "$@"
else
    compdef _weir weir
fi
`

const fishCompletion = `# completion of weir for fish: weir completion fish | source
function __weir_words
    set -l before (commandline -opc)
    set -l word (commandline -ct)
    set -l list ($before[1] completion words $before[2..-1] "$word" 2>/dev/null)
    if test (count $list) -gt 0
        printf '%s\n' $list
    else
        __fish_complete_path "$word"
    end
end
complete -c weir -f -a '(__weir_words)'
`

// candidate is a possible completion with its description.
type candidate struct{ word, about string }

// candidates returns the completions that can follow the words in before. last is the partial word being typed.
func candidates(before []string, last string) (list []candidate) {
	if len(before) == 0 {
		for _, c := range commands() {
			list = append(list, candidate{c.name, c.about})
		}
		return append(list, optionCandidates(last, flagsHelp())...)
	}
	for _, c := range commands() {
		switch {
		case c.name != before[0]:
		case c.name == "help":
			return candidates(before[1:], last)
		case c.subcommands != nil:
			return subcommandCandidates(c.subcommands, before[1:], last)
		case c.do != nil:
			return subcommandCandidates([]subcommand{c.subcommand}, before, last)
		case len(before) == 1:
			return c.argCandidates(0, nil)
		}
	}
	if before[len(before)-1] == "-s" {
		return []candidate{{"stop", ""}, {"quit", ""}, {"reload", ""}, {"reopen", ""}}
	}
	return optionCandidates(last, flagsHelp())
}

// subcommandCandidates returns the completions after a command that has subcommands.
func subcommandCandidates(subcommands []subcommand, before []string, last string) (list []candidate) {
	e := &nodeCommand{}
	if err := e.parse(before); err != nil { // an option's value comes next
		return nil
	}
	if len(e.args) == 0 {
		for _, v := range subcommands {
			list = append(list, candidate{v.name, v.about})
		}
		return list
	}
	v, err := findSubcommand("", subcommands, e.args[0])
	if err != nil {
		return nil
	}
	if strings.HasPrefix(last, "-") {
		return optionCandidates(last, v.optionsHelp())
	}
	if e.connect(io.Discard) != nil {
		e.client = &control.Client{} // every request fails
	}
	return v.argCandidates(len(e.args)-1, e)
}

// optionCandidates returns the option names with their descriptions, if last starts with a dash.
func optionCandidates(last string, options [][2]string) (list []candidate) {
	for _, o := range options {
		for word := range strings.FieldsFuncSeq(o[0], func(r rune) bool { return r == ' ' || r == ',' }) {
			if strings.HasPrefix(last, "-") && strings.HasPrefix(word, "-") {
				list = append(list, candidate{word, o[1]})
			}
		}
	}
	return list
}

// completionTimeout limits how long completion waits for the running weir.
const completionTimeout = time.Second

// argCandidates returns the completions for the argument at the given position. For upper-case argument names it
// queries the running weir through e, which holds the preceding words.
func (v *subcommand) argCandidates(at int, e *nodeCommand) (list []candidate) {
	kinds := strings.Fields(v.arguments)
	if len(kinds) > 0 && strings.HasSuffix(kinds[len(kinds)-1], "...") {
		at = min(at, len(kinds)-1)
	}
	if at >= len(kinds) {
		return nil
	}
	kind := strings.Trim(kinds[at], "[].")
	if strings.HasPrefix(kind, "-") {
		return nil
	}
	if strings.ToLower(kind) == kind {
		for word := range strings.SplitSeq(kind, "|") {
			list = append(list, candidate{word, ""})
		}
		return list
	}
	ctx, cancel := context.WithTimeout(context.Background(), completionTimeout)
	defer cancel()
	switch kind {
	case "PARAMETER":
		return parameterCandidates()
	case "RING":
		for _, ring := range control.Rings() {
			list = append(list, candidate{ring, ""})
		}
	case "CHANGE":
		changes, _ := e.client.Changes(ctx) // on error there are no completions
		for i := range changes {
			if c := &changes[i]; c.CanUndo {
				list = append(list, candidate{strconv.FormatUint(c.Index, 10), c.Server + " " + changeText(c)})
			}
		}
	case "NODE":
		members, _ := e.client.Members(ctx)
		for _, m := range members {
			list = append(list, candidate{m.String(), m.Part})
		}
	case "UPSTREAM":
		upstreams, _ := e.client.Upstreams(ctx)
		for _, u := range upstreams {
			list = append(list, candidate{u.Name, ""})
		}
	case "SERVER":
		return serverCandidates(ctx, v.name, e)
	}
	return list
}

// parameterCandidates returns the names of the server parameters.
func parameterCandidates() (list []candidate) {
	for field := range reflect.TypeFor[control.Parameters]().Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		if field.Type.Elem().Kind() != reflect.Bool {
			name += "="
		}
		list = append(list, candidate{name, ""})
	}
	return list
}
