package reload

import (
	"reflect"
	"slices"
	"testing"

	"github.com/weir-lb/weir/lb/lbtest"
)

// A node that waits for its shared configuration already answers status queries and other nodes.
func TestBalancerWithoutConfigurationDoesNotPanic(t *testing.T) {
	t.Parallel()
	// The zero values of these kinds are no valid arguments.
	needsArgument := func(arg reflect.Type) bool {
		return slices.Contains([]reflect.Kind{reflect.Pointer, reflect.Interface, reflect.Func}, arg.Kind())
	}
	balancer := reflect.TypeOf(lbtest.New(t).Balancer)
	for method := range balancer.Methods() {
		params := slices.Collect(method.Type.Ins())[1:]
		if slices.ContainsFunc(params, needsArgument) || method.Name == "Close" {
			continue
		}
		t.Run(method.Name, func(t *testing.T) {
			args := []reflect.Value{reflect.ValueOf(lbtest.New(t).Balancer)}
			for _, param := range params {
				args = append(args, reflect.Zero(param))
			}
			defer func() {
				if p := recover(); p != nil {
					t.Errorf("panic: %v", p)
				}
			}()
			for _, result := range method.Func.Call(args) {
				if result.Kind() == reflect.Func && result.Type().CanSeq2() {
					for range result.Seq2() {
						t.Error("there are statistics without a configuration")
					}
				}
			}
		})
	}
}
