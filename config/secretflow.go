package config

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

// SecretFlow knows which variables of a set of files reach a secret, such as the value of an Authorization header. The literals
// that `set`, `map` and the like give to those variables are secrets too. The files need not be valid, so a variable counts by its
// name, in whatever block.
type SecretFlow struct {
	finders  secretFinders
	isSecret map[string]bool            // by variable
	sources  map[string]map[string]bool // the variables whose values a variable may get
	tables   map[string][]scannedBlock  // by file name: the blocks, such as maps, that include the file
	includes []tableInclude
}

// tableInclude is an include directive in a block such as a map.
type tableInclude struct {
	pattern string
	table   scannedBlock
}

// NewSecretFlow follows the variables of files. They may belong to two versions of a configuration.
func NewSecretFlow(files ...File) *SecretFlow {
	f := &SecretFlow{
		finders:  indexSecretFinders(),
		isSecret: map[string]bool{},
		sources:  map[string]map[string]bool{},
		tables:   map[string][]scannedBlock{},
	}
	for _, file := range files {
		f.addFile(file, scannedBlock{})
	}
	for i := 0; i < len(f.includes); i++ { // an included file may add includes
		in := f.includes[i]
		for _, file := range files {
			if mayInclude(in.pattern, file.Name) {
				f.addTableFile(file, in.table)
			}
		}
	}
	for name := range f.isSecret {
		f.markSources(name)
	}
	return f
}

// Redactor returns the Redactor for one of the files, which may have another name in each version.
func (f *SecretFlow) Redactor(fileNames ...string) *Redactor {
	for _, name := range fileNames {
		for _, table := range f.tables[name] {
			if f.isSecret[table.variable] {
				return &Redactor{flow: f, block: table}
			}
		}
	}
	return &Redactor{flow: f}
}

func (f *SecretFlow) addFile(file File, block scannedBlock) {
	scanDirectives(NormalizeFileText(file.Text), block, f.addDirective)
}

func (f *SecretFlow) addTableFile(file File, table scannedBlock) {
	if !slices.Contains(f.tables[file.Name], table) {
		f.tables[file.Name] = append(f.tables[file.Name], table)
	}
	f.addFile(file, table)
}

// mayInclude compares the ends of the two paths, because either may be relative.
func mayInclude(pattern, fileName string) bool {
	patternParts := strings.Split(path.Clean(pattern), "/")
	nameParts := strings.Split(fileName, "/")
	for i := 1; i <= min(len(patternParts), len(nameParts)) && patternParts[len(patternParts)-i] != ".."; i++ {
		part := strings.ReplaceAll(patternParts[len(patternParts)-i], "[!", "[^")
		if matches, _ := path.Match(part, nameParts[len(nameParts)-i]); !matches {
			return false
		}
	}
	return true
}

var namedGroup = regexp.MustCompile(`\(\?P?[<'](\w+)`)

func (f *SecretFlow) addDirective(words []rawWord, block scannedBlock) {
	name := words[0].text
	args := textsOf(words[1:])
	for i := range args {
		for _, variable := range f.finders.variablesInSecret(name, args, i) {
			f.isSecret[variable] = true
		}
	}
	switch {
	case block.variable != "" && name == "include":
		if in := (tableInclude{pattern: args[0], table: block}); !slices.Contains(f.includes, in) {
			f.includes = append(f.includes, in)
		}
	case block.variable != "":
		f.addGroups(name, block.subject)
	case name == "if":
		f.addGroups(strings.Join(args, " "), blockOpenedBy(words).subject)
	}
	variable, values := block.assignment(words)
	for _, value := range values {
		for _, source := range scannedVariables(value.text) {
			if isCapture := source[0] >= '0' && source[0] <= '9'; isCapture {
				f.addSources(variable, scannedVariables(block.subject)...)
			} else {
				f.addSources(variable, source)
			}
		}
	}
}

// addGroups records that the named groups of a regular expression get parts of subject.
func (f *SecretFlow) addGroups(regex, subject string) {
	if !strings.Contains(regex, "(?") {
		return
	}
	for _, group := range namedGroup.FindAllStringSubmatch(regex, -1) {
		f.addSources(ascii.ToLower(group[1]), scannedVariables(subject)...)
	}
}

func (f *SecretFlow) addSources(variable string, sources ...string) {
	if f.sources[variable] == nil {
		f.sources[variable] = map[string]bool{}
	}
	for _, source := range sources {
		f.sources[variable][source] = true
	}
}

// markSources marks every variable whose value may reach the named one.
func (f *SecretFlow) markSources(name string) {
	pending := []string{name}
	for i := 0; i < len(pending); i++ {
		for source := range f.sources[pending[i]] {
			if !f.isSecret[source] {
				f.isSecret[source] = true
				pending = append(pending, source)
			}
		}
	}
}

// secretValues returns the literals that a directive gives to a variable that reaches a secret.
func (f *SecretFlow) secretValues(words []rawWord, block scannedBlock) (secrets []rawWord) {
	variable, values := block.assignment(words)
	if !f.isSecret[variable] {
		return nil
	}
	for _, value := range values {
		if !harmlessValue.MatchString(value.text) {
			secrets = append(secrets, value)
		}
	}
	return secrets
}

// harmlessValue matches a flag, and an authentication scheme or variables with no more than punctuation between them.
var harmlessValue = regexp.MustCompile(`^(?i:|[01]|on|off|true|false|yes|no|(?:basic|bearer|token) ?|` +
	`(?:(?:basic|bearer|token) )?[ :;,=|/._-]*(?:(?:\$\d|\$[a-z_]\w*|\$\{\w+\})[ :;,=|/._-]*)+)$`)

// scannedVariables returns the names of the variables in text, in lower case.
func scannedVariables(text string) []string { return VariablesIn(Text{Value: text}) }

// variablesInSecret returns the variables in the part of args[i] that would be secret if it were a literal.
func (f secretFinders) variablesInSecret(name string, args []string, i int) []string {
	arg := args[i]
	if !strings.Contains(arg, "$") {
		return nil
	}
	const mark = "$\x00" // it is no variable, so the finders take the text for a literal
	marked := slices.Clone(args)
	marked[i] = strings.ReplaceAll(arg, "$", mark)
	return scannedVariables(strings.ReplaceAll(f.find(name, marked, i), mark, "$"))
}

// scannedBlock describes the block around a scanned directive, if that matters to the flow of values.
type scannedBlock struct {
	variable string // the variable that a map, geo or split_clients block defines
	subject  string // the text that the regular expressions of a map or an `if` match
	isGeo    bool
}

// blockOpenedBy returns the block that begins with words.
func blockOpenedBy(words []rawWord) scannedBlock {
	if len(words) < 2 {
		return scannedBlock{}
	}
	switch name := words[0].text; {
	case definesTable(name):
		return scannedBlock{variable: VariableName(words[len(words)-1].text), subject: words[1].text, isGeo: name == "geo"}
	case name == "if":
		return scannedBlock{subject: strings.Join(textsOf(words[1:]), " ")}
	}
	return scannedBlock{}
}

// assignment returns the variable to which a directive in b gives a value, and the words of that value.
func (b scannedBlock) assignment(words []rawWord) (variable string, values []rawWord) {
	name := words[0].text
	if b.variable != "" {
		isKeyword := name == "include" || (b.isGeo && (name == "proxy" || name == "delete"))
		if isKeyword {
			return "", nil
		}
		return b.variable, words[1:]
	}
	if isAssignment(name) && len(words) > 2 {
		return VariableName(words[1].text), words[2:]
	}
	return "", nil
}

func isAssignment(directive string) bool {
	return directive == "set" || directive == "set_escape_uri" || directive == "set_unescape_uri" || directive == "auth_request_set"
}

func definesTable(directive string) bool {
	return directive == "map" || directive == "num_map" || directive == "geo" || directive == "split_clients"
}
