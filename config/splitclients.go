package config

import "strings"

// SplitClients is a split_clients block.
type SplitClients struct {
	Pos    Pos
	Name   string // variable, without $
	Source Text
	Parts  []SplitPart
}

// SplitPart is one line of a split_clients block.
type SplitPart struct {
	Pos     Pos
	Percent int // share of clients in hundredths of a percent; 0 for the remainder ("*")
	Value   Text
}

func splitClientsDirectives() []directiveSpec {
	return []directiveSpec{{name: "split_clients", allowedContexts: InHTTP, allowedArgs: args2 | argsBlock, repeatable: true, apply: setSplitClients}}
}

// setSplitClients parses a split_clients block.
func setSplitClients(s *blockScope, d *Directive) error {
	name, err := parseVariableName(d, d.Args[1])
	if err != nil {
		return err
	}
	c := &SplitClients{Pos: d.Pos, Name: name, Source: d.argText(0)}
	sum := 0
	for _, line := range d.Block {
		if line.Open {
			return line.Pos.Errorf(`unexpected "{"`)
		}
		if len(line.Args) != 1 {
			return line.Pos.Errorf("invalid number of the split_clients parameters")
		}
		p := SplitPart{Pos: line.Pos, Value: line.argText(0)}
		if line.Name != "*" {
			var ok bool
			p.Percent, ok = parsePercent(line.Name)
			if !ok || p.Percent == 0 {
				return line.Pos.Errorf(`invalid percent value "%s"`, line.Name)
			}
		}
		sum += p.Percent
		if sum > 100*100 {
			return d.End.Errorf("percent total is greater than 100%%")
		}
		c.Parts = append(c.Parts, p)
	}
	s.httpBlock.SplitClients = append(s.httpBlock.SplitClients, c)
	return nil
}

// parsePercent parses "N%", with up to two decimals, into hundredths of a percent.
func parsePercent(s string) (int, bool) {
	s, ok := strings.CutSuffix(s, "%")
	n, isNumber := parseFixedPoint(s, 2)
	return n, ok && isNumber
}
