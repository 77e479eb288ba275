// Package processortest has only tests: that the engine computes the results of wazero's interpreter, on amd64 and on arm64. They
// have a package of their own, so that little has to be built for the other processor.
package processortest
