package engine

import (
	"cmp"
	"maps"
)

// lambdaSection marks a module that was written for AWS Lambda.
const lambdaSection = "guesthand.lambda"

// untraced is what Lambda tells X-Ray's SDKs about a function without active tracing. They then send nothing.
const untraced = "Root=1-00000001-000000000000000000000001;Parent=0000000000000001;Sampled=0"

// withLambdaVariables gives a module for AWS Lambda the environment variables that Lambda sets, unless the handler sets
// them itself. It invents no region, because AWS clients would send their requests to that region.
func withLambdaVariables(cfg Config, sections map[string][]byte) Config {
	if _, ok := sections[lambdaSection]; !ok {
		return cfg
	}
	name := cmp.Or(cfg.Values["AWS_LAMBDA_FUNCTION_NAME"], cfg.Job)
	values := map[string]string{
		"AWS_LAMBDA_FUNCTION_NAME":        name,
		"AWS_LAMBDA_FUNCTION_VERSION":     "$LATEST",
		"AWS_LAMBDA_FUNCTION_MEMORY_SIZE": "128",
		"AWS_LAMBDA_INITIALIZATION_TYPE":  "on-demand",
		"AWS_LAMBDA_LOG_GROUP_NAME":       "/aws/lambda/" + name,
		"AWS_LAMBDA_LOG_STREAM_NAME":      name,
		"AWS_EXECUTION_ENV":               "AWS_Lambda_guesthand",
		"LAMBDA_TASK_ROOT":                "/",
		"LAMBDA_RUNTIME_DIR":              "/",
		"_HANDLER":                        name,
		"_X_AMZN_TRACE_ID":                untraced,
	}
	if region := cmp.Or(cfg.Values["AWS_REGION"], cfg.Values["AWS_DEFAULT_REGION"]); region != "" {
		values["AWS_REGION"] = region
		values["AWS_DEFAULT_REGION"] = region
	}
	for secret := range cfg.Secrets {
		delete(values, secret)
	}
	maps.Copy(values, cfg.Values)
	cfg.Values = values
	return cfg
}
