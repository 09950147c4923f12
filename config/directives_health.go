package config

func healthCheckDirectives() []directiveSpec {
	return []directiveSpec{
		{name: "health_check", contexts: InLocation, args: argsAny, repeatable: true, set: setHealthCheck},
		{name: "match", contexts: InHTTP, args: args1 | argsBlock, repeatable: true, set: setMatch},
	}
}
