package cli

import (
	"context"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/weir-lb/weir/node/feature/members"
	"github.com/weir-lb/weir/node/feature/servers"
)

// runCompletion implements `weir completion SHELL`. The script that it prints calls `weir completion words WORD...` with
// the words before the cursor. The last word, possibly empty, is the one being typed.
func (p *Program) runCompletion(args []string) int {
	scripts := map[string]string{"bash": bashCompletion, "zsh": zshCompletion, "fish": fishCompletion}
	switch {
	case len(args) > 1 && args[0] == "words":
		last := args[len(args)-1]
		for _, c := range p.completionCandidates(args[1:len(args)-1], last) {
			if strings.HasPrefix(c.word, last) && !strings.ContainsFunc(c.word, isShellSpecial) {
				fmt.Fprintf(p.Stdout, "%s\t%s\n", c.word, escapeUnprintable(c.description))
			}
		}
		return 0
	case len(args) == 1 && scripts[args[0]] != "":
		fmt.Fprint(p.Stdout, scripts[args[0]])
		return 0
	}
	fmt.Fprintln(p.Stderr, "weir: usage: weir completion bash|zsh|fish")
	return exitUsage
}

// isShellSpecial reports whether a shell might interpret r specially.
func isShellSpecial(r rune) bool {
	return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_.:/[]=%@+,", r)
}

const bashCompletion = `# bash completion for weir. To enable it: source <(weir completion bash)
_weir() {
    local line=${COMP_LINE:0:COMP_POINT} words word
    read -ra words <<< "$line"
    [[ $line == *[[:space:]] ]] && words+=("")
    local skip=$(( ${#words[-1]} - ${#2} )) # bash starts a new word at each colon
    COMPREPLY=()
    while IFS=$'\t' read -r word _; do
        COMPREPLY+=("${word:skip}")
    done < <("$1" completion words "${words[@]:1}" 2>/dev/null)
    if [[ ${#COMPREPLY[@]} == 1 && ${COMPREPLY[0]} == *= ]]; then
        compopt -o nospace 2>/dev/null
    fi
}
complete -o default -F _weir weir
`

const zshCompletion = `#compdef weir
# zsh completion for weir. To enable it, after compinit: source <(weir completion zsh)
_weir() {
    local line tab=$'\t'
    local -a list space
    for line in "${(@f)$("${words[1]}" completion words "${(@)words[2,CURRENT]}" 2>/dev/null)}"; do
        [[ -n $line ]] && list+=("${${line%%$tab*}//:/\\:}:${line#*$tab}")
    done
    [[ $#list == 1 && $list[1] == *=:* ]] && space=(-S '')
    if (( $#list )); then _describe weir list $space; else _files; fi
}
if [[ $funcstack[1] == _weir ]]; then # autoloaded from fpath
    _weir "$@"
else
    compdef _weir weir
fi
`

const fishCompletion = `# fish completion for weir. To enable it: weir completion fish | source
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

// completionItem is a possible completion with its description.
type completionItem struct{ word, description string }

// completionsFromWords returns completions without descriptions.
func completionsFromWords(words []string) (list []completionItem) {
	for _, word := range words {
		list = append(list, completionItem{word, ""})
	}
	return list
}

// completionCandidates returns the completions that can follow the words in before. last is the partial word being typed.
func (p *Program) completionCandidates(before []string, last string) (list []completionItem) {
	if len(before) == 0 {
		for _, c := range commands() {
			list = append(list, completionItem{c.name, c.summary})
		}
		return append(list, optionCandidates(last, nginxFlagsHelp(defaultConfigFile()))...)
	}
	for _, c := range commands() {
		switch {
		case c.name != before[0]:
		case c.name == "help":
			return p.helpCandidates(before[1:], last)
		case c.subcommands != nil:
			return p.subcommandCandidates(c.subcommands, before[1:], last)
		case c.handler != nil:
			return p.subcommandCandidates([]subcommand{c.subcommand}, before, last)
		case len(before) == 1:
			return c.argCandidates(0, nil)
		}
	}
	if before[len(before)-1] == "-s" {
		return completionsFromWords(signalNames())
	}
	return optionCandidates(last, nginxFlagsHelp(defaultConfigFile()))
}

// helpCandidates returns the completions after `weir help`. Directives and pages are offered once a letter has been typed, so that
// they do not bury the commands.
func (p *Program) helpCandidates(before []string, last string) (list []completionItem) {
	directive := slices.Equal(before, []string{"directive"})
	if !directive {
		list = p.completionCandidates(before, last)
	}
	if len(before) == 0 {
		list = append(list, completionItem{"directive", "Show help for a directive that has the name of a command"})
		list = append(list, completionItem{"topics", "List the pages of the manual"})
	}
	if len(before) > 0 || last != "" {
		list = append(list, topicCandidates(before)...)
	}
	if directive || (len(before) == 0 && last != "") {
		for _, name := range directiveNames() {
			if !slices.ContainsFunc(list, func(c completionItem) bool { return c.word == name }) {
				list = append(list, completionItem{name, "directive"})
			}
		}
	}
	return list
}

// subcommandCandidates returns the completions after a command that has subcommands.
func (p *Program) subcommandCandidates(subcommands []subcommand, before []string, last string) (list []completionItem) {
	e := &commandInvocation{program: p}
	if err := e.parseArgs(before); err != nil { // parsing fails if the last option lacks its value; option values are not completed
		return nil
	}
	if len(e.args) == 0 {
		for _, v := range subcommands {
			list = append(list, completionItem{v.name, v.summary})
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
	_ = e.connect(io.Discard, "") // after an error every query fails, so only static completions are offered
	defer e.disconnect()
	return v.argCandidates(len(e.args)-1, e)
}

// optionCandidates returns the option names with their descriptions, if last starts with a dash.
func optionCandidates(last string, options [][2]string) (list []completionItem) {
	for _, o := range options {
		for word := range strings.FieldsFuncSeq(o[0], func(r rune) bool { return r == ' ' || r == ',' }) {
			if strings.HasPrefix(last, "-") && strings.HasPrefix(word, "-") {
				list = append(list, completionItem{word, o[1]})
			}
		}
	}
	return list
}

// completionTimeout limits how long completion waits for the running weir. remoteCompletionTimeout leaves time to skip a frozen server.
const (
	completionTimeout       = time.Second
	remoteCompletionTimeout = 3 * time.Second
)

// argCandidates returns the shell completions for positional argument number at. To complete a value such as SERVER, it
// may query the running weir. e holds the words typed so far.
func (v *subcommand) argCandidates(at int, e *commandInvocation) (list []completionItem) {
	kinds := strings.Fields(v.argsUsage)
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
		return completionsFromWords(strings.Split(kind, "|"))
	}
	timeout := completionTimeout
	if e != nil && e.client.Remote != nil {
		timeout = remoteCompletionTimeout
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	switch kind {
	case "PARAMETER":
		return serverParamCandidates()
	case "RING":
		return completionsFromWords(members.KeyRingNames())
	case "CHANGE":
		changes, _ := servers.ChangesEndpoint.Call(ctx, e.client, nil) // on error there are no completions
		for i := range changes {
			if c := &changes[i]; c.CanUndo {
				list = append(list, completionItem{strconv.FormatUint(c.Index, 10), c.Server + " " + serverChangeText(c)})
			}
		}
	case "NODE":
		nodes, _ := members.ListEndpoint.Call(ctx, e.client, nil)
		for _, m := range nodes {
			list = append(list, completionItem{m.String(), m.Role})
		}
	case "UPSTREAM":
		upstreams, _ := servers.ListEndpoint.Call(ctx, e.client, nil)
		for _, u := range upstreams {
			list = append(list, completionItem{u.Name, ""})
		}
	case "SERVER":
		return serverArgCompletions(ctx, v.name, e)
	}
	return list
}

// serverParamCandidates returns the names of the server parameters.
func serverParamCandidates() (list []completionItem) {
	for field := range reflect.TypeFor[servers.Parameters]().Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		if field.Type.Elem().Kind() != reflect.Bool {
			name += "="
		}
		list = append(list, completionItem{name, ""})
	}
	return list
}
