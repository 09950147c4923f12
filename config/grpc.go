package config

import "slices"

// defaultGRPCSettings returns nginx's defaults plus the settings that are fixed for gRPC, such as never buffering
// bodies.
func defaultGRPCSettings(o *Options) ProxySettings {
	p := defaultProxySettings(o)
	p.HTTPVersion = HTTP20
	p.Buffering = false
	p.RequestBuffering = false
	p.PassTrailers = true
	p.RedirectOff = true
	return p
}

func grpcDirectives() []directiveSpec {
	k := KindGRPC
	specs := []directiveSpec{{name: "grpc_pass", allowedContexts: InLocation | InLocationIf, allowedArgs: args1, apply: k.setPass}, k.setHeaderDirective()}
	return slices.Concat(specs, k.responseDirectives(), k.connDirectives(), k.tlsDirectives())
}
