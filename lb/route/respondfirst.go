package route

import "github.com/weir-lb/weir/lb/request"

// PrependRespondStep makes the rewrite script s, which may be nil, call body before any of its directives, and returns
// the script. If body returns non-nil, the script ends and that result is sent as a 200 response.
func PrependRespondStep(s *Script, body func(*request.Request) []byte) *Script {
	if s == nil {
		s = &Script{}
	}
	for _, step := range s.steps {
		if jump, ok := step.(*ifStep); ok {
			jump.nextStepIfFalse++
		}
	}
	s.steps = append([]scriptStep{earlyResponseStep(body)}, s.steps...)
	return s
}

type earlyResponseStep func(*request.Request) []byte

func (body earlyResponseStep) run(r *request.Request, o *ScriptResult, self int) int {
	o.Body = body(r)
	if o.Body == nil {
		return self + 1
	}
	o.Action = Respond
	o.Status = 200
	return endOfScript
}
