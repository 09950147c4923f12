package request

// Page is what the commands of a page (`ssi`) tell each other, and those of the parts that it includes.
type Page struct {
	Variables map[string][]byte // by names in lower case
	Blocks    map[string][]byte
	Captures  Captures // of the last regular expression that matched
	Parts     int      // included so far
	Size      int      // bytes in Variables and Blocks
	Failed    bool     // a value or a match is missing, so no condition can be decided any more
}

// SharedPage returns the page that r's reply is a part of.
func (r *Request) SharedPage() *Page {
	m := r.Main()
	if m.Page == nil {
		m.Page = &Page{Variables: map[string][]byte{}, Blocks: map[string][]byte{}}
	}
	return m.Page
}
