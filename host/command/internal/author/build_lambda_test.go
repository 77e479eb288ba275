package author

import "testing"

func TestLambdaVariables(t *testing.T) {
	const read = `const { AWS_LAMBDA_FUNCTION_NAME: a, LAMBDA_TASK_ROOT: b, AWS_DEFAULT_REGION: c, AWS_EXECUTION_ENV: d } = process.env;
		const handler = () => [a, b, c, d].join();`
	const set = "success job,/,eu-west-1,mine"
	w := newWorkshop(t)
	w.handler.Config["AWS_EXECUTION_ENV"] = "mine"
	w.tryScripts(t.TempDir(), map[string]string{"other.js": read + `export { handler }`}, []scriptCase{
		{read + `export { handler }`, set},
		{read + `module.exports = { handler }`, set},
		{`export * from "./other.js"`, set},
		{read + `export default handler`, "success ,,,mine"},
	}...)
	skipIfShort(t)
	w.expect(w.start(w.write("h.py", `import os
name = os.environ["AWS_LAMBDA_FUNCTION_NAME"]
def lambda_handler(event, context): return [name]`), ""), message(""), `success ["job"]`)
}
