package control

import (
	"cmp"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
)

func (s *Socket) status(w http.ResponseWriter, r *http.Request) (int, any, error) {
	if err := s.prepareRead(w, r); err != nil {
		return 0, nil, err
	}
	return http.StatusOK, s.o.Node.Status(), nil
}

func (s *Socket) members(w http.ResponseWriter, r *http.Request) (int, any, error) {
	if err := s.prepareRead(w, r); err != nil {
		return 0, nil, err
	}
	return http.StatusOK, s.o.Node.Members(), nil
}

func (s *Socket) upstreams(w http.ResponseWriter, r *http.Request) (int, any, error) {
	if err := s.prepareReplicatedRead(w, r); err != nil {
		return 0, nil, err
	}
	return http.StatusOK, s.o.Node.Upstreams(""), nil
}

func (s *Socket) upstream(w http.ResponseWriter, r *http.Request) (int, any, error) {
	if err := s.prepareReplicatedRead(w, r); err != nil {
		return 0, nil, err
	}
	name := r.PathValue("upstream")
	var list []Upstream
	etag, _ := s.o.Node.ReadUpstream(r.Context(), name, func() { list = s.o.Node.Upstreams(name) })
	if len(list) == 1 {
		SetETag(w.Header(), etag)
		return http.StatusOK, list[0], nil
	}
	var known []string
	for _, u := range s.o.Node.Upstreams("") {
		known = append(known, u.Name)
	}
	return 0, nil, MissingUpstream(name, known)
}

// MissingUpstream returns the error for an unknown upstream, with the list of existing ones.
func MissingUpstream(name string, known []string) *Failure {
	return &Failure{Code: UpstreamNotFound, Text: fmt.Sprintf("there is no upstream %q", name), Known: slices.Sorted(slices.Values(known))}
}

// prepareReplicatedRead is prepareRead for replicated state. By default it catches up if there is a quorum, and
// otherwise marks the response as possibly stale.
func (s *Socket) prepareReplicatedRead(w http.ResponseWriter, r *http.Request) error {
	if !r.URL.Query().Has("consistency") && !s.o.Node.TryCatchUp(r.Context()) {
		w.Header().Set(HeaderStale, "true")
	}
	return s.prepareRead(w, r)
}

// prepareRead applies the consistency parameter of a read. With consistency=linearizable it waits until this node has
// applied every write that any node has acknowledged.
func (s *Socket) prepareRead(w http.ResponseWriter, r *http.Request) error {
	values, err := parseQuery(r, "consistency")
	if err != nil {
		return err
	}
	switch how := values.Get("consistency"); how {
	case "", "local":
	case "linearizable":
		if err := s.o.Node.CatchUp(r.Context()); err != nil {
			return err
		}
	default:
		return &Failure{Code: BadRequest, Text: fmt.Sprintf("consistency=%q is neither local nor linearizable", how)}
	}
	w.Header().Set(headerApplied, strconv.FormatUint(s.o.Node.Applied(), 10))
	return nil
}

// requestOutcome returns the result of an earlier write.
func (s *Socket) requestOutcome(w http.ResponseWriter, r *http.Request) (int, any, error) {
	if err := s.prepareReplicatedRead(w, r); err != nil {
		return 0, nil, err
	}
	id := r.PathValue("request")
	if !isRequestID(id) {
		return 0, nil, &Failure{Code: BadRequest, Text: fmt.Sprintf("%q is not 32 hexadecimal digits", id)}
	}
	o, known := s.o.Node.Outcome(id)
	if !known {
		return 0, nil, &Failure{Code: NotFound, Text: fmt.Sprintf("nothing is known of request %s: it was not done yet, or more than ten minutes ago", id), Request: id}
	}
	return http.StatusOK, o, nil
}

func (s *Socket) addServer(w http.ResponseWriter, r *http.Request) (int, any, error) {
	var body NewServer
	return s.handleWrite(w, r, &body, func(opts WriteOptions) (Outcome, error) {
		if body.Server == "" {
			return Outcome{}, &Failure{Code: BadRequest, Text: `the field "server" is missing`}
		}
		if err := cmp.Or(checkText("server", body.Server, maxTextLen), checkParameters(&body.Parameters)); err != nil {
			return Outcome{}, err
		}
		return s.o.Node.AddServer(r.Context(), opts, r.PathValue("upstream"), body)
	})
}

func (s *Socket) editServer(w http.ResponseWriter, r *http.Request) (int, any, error) {
	var body ServerEdit
	return s.handleWrite(w, r, &body, func(opts WriteOptions) (Outcome, error) {
		switch {
		case body.Order != nil && !slices.Contains([]string{"up", "drain", "down", "none"}, *body.Order):
			return Outcome{}, &Failure{Code: BadParameter, Text: fmt.Sprintf("the order %q is none of up, drain, down, none", *body.Order)}
		case body.Order == nil && body.Server == nil && len(body.Args()) == 0:
			return Outcome{}, &Failure{Code: BadRequest, Text: "nothing is to be changed"}
		case body.Server != nil && *body.Server == "":
			return Outcome{}, &Failure{Code: BadRequest, Text: `the field "server" is empty`}
		case body.Server != nil && body.Order != nil:
			return Outcome{}, &Failure{Code: BadRequest, Text: `"server" and "order" are two changes: ask for one after the other`}
		case body.Order == nil && body.Why != "":
			return Outcome{}, &Failure{Code: BadRequest, Text: `"why" is said of an order`}
		}
		if err := cmp.Or(checkText("why", body.Why, maxReasonLen), checkParameters(&body.Parameters)); err != nil {
			return Outcome{}, err
		}
		if body.Server != nil {
			if err := checkText("server", *body.Server, maxTextLen); err != nil {
				return Outcome{}, err
			}
		}
		return s.o.Node.EditServer(r.Context(), opts, r.PathValue("upstream"), r.PathValue("server"), body)
	})
}

func (s *Socket) removeServer(w http.ResponseWriter, r *http.Request) (int, any, error) {
	return s.handleWrite(w, r, nil, func(opts WriteOptions) (Outcome, error) {
		return s.o.Node.RemoveServer(r.Context(), opts, r.PathValue("upstream"), r.PathValue("server"))
	})
}

// changes returns the most recent server changes, newest first.
func (s *Socket) changes(w http.ResponseWriter, r *http.Request) (int, any, error) {
	if err := s.prepareReplicatedRead(w, r); err != nil {
		return 0, nil, err
	}
	return http.StatusOK, s.o.Node.Changes(math.MaxInt), nil
}

func (s *Socket) undo(w http.ResponseWriter, r *http.Request) (int, any, error) {
	return s.handleWrite(w, r, nil, func(opts WriteOptions) (Outcome, error) {
		index, err := strconv.ParseUint(r.PathValue("index"), 10, 64)
		if err != nil {
			return Outcome{}, &Failure{Code: BadRequest, Text: fmt.Sprintf("%q is not the number of a change", r.PathValue("index"))}
		}
		return s.o.Node.Undo(r.Context(), opts, index)
	})
}

func (s *Socket) transfer(w http.ResponseWriter, r *http.Request) (int, any, error) {
	return s.handleWrite(w, r, nil, func(WriteOptions) (Outcome, error) { return s.o.Node.Transfer(r.Context()) })
}

func (s *Socket) leave(w http.ResponseWriter, r *http.Request) (int, any, error) {
	return s.handleWrite(w, r, nil, func(opts WriteOptions) (Outcome, error) { return s.o.Node.Leave(r.Context(), opts) })
}

func (s *Socket) removeNode(w http.ResponseWriter, r *http.Request) (int, any, error) {
	return s.handleWrite(w, r, nil, func(opts WriteOptions) (Outcome, error) {
		return s.o.Node.RemoveNode(r.Context(), opts, r.PathValue("node"))
	})
}

func (s *Socket) recover(w http.ResponseWriter, r *http.Request) (int, any, error) {
	var body RecoverRequest
	return s.handleWrite(w, r, &body, func(WriteOptions) (Outcome, error) {
		if body.Cluster == "" {
			return Outcome{}, &Failure{Code: BadRequest, Text: `the field "cluster" is missing: the cluster's id`}
		}
		return Outcome{}, s.o.Node.Recover(body.Cluster)
	})
}

func (s *Socket) rotate(w http.ResponseWriter, r *http.Request) (int, any, error) {
	var body RotateRequest
	return s.handleWrite(w, r, &body, func(opts WriteOptions) (Outcome, error) {
		rings := slices.Compact(slices.Sorted(slices.Values(body.Rings)))
		for _, ring := range rings {
			if !slices.Contains(Rings(), ring) {
				return Outcome{}, &Failure{Code: BadRequest, Text: fmt.Sprintf("there is no key ring %q", ring), Known: Rings()}
			}
		}
		return s.o.Node.Rotate(r.Context(), opts, rings)
	})
}

// handleWrite parses a write request, decodes its JSON into body unless body is nil, and calls do.
func (s *Socket) handleWrite(w http.ResponseWriter, r *http.Request, body any, do func(WriteOptions) (Outcome, error)) (int, any, error) {
	opts, err := parseWriteOptions(r)
	if err != nil {
		return 0, nil, err
	}
	w.Header().Set(headerRequestID, opts.RequestID)
	if body != nil {
		if err := decode(r.Body, body); err != nil {
			return 0, nil, err
		}
	}
	o, err := do(opts)
	if err != nil {
		return 0, nil, err
	}
	o.Request = opts.RequestID
	if o.Index > 0 {
		w.Header().Set(headerIndex, strconv.FormatUint(o.Index, 10))
	}
	if _, added := body.(*NewServer); added {
		return http.StatusCreated, o, nil
	}
	return http.StatusOK, o, nil
}
