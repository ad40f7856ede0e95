// Checks one history with Porcupine. `bench/peers.py` builds this program against a checkout of Porcupine.
//
// The arguments are the model and a history file. Each line of the file is one operation, with these fields: client, call time,
// return time (-1 if the operation never returned), f, from, value, result. `from` is the expected value of a cas, and `null`
// marks a missing value. The program prints 1 if the history is linearizable or 0 if it is not, followed by the CPU seconds.
package main

import (
	"bufio"
	"fmt"
	"hash/maphash"
	"math"
	"os"
	"strings"
	"syscall"

	"github.com/anishathalye/porcupine"
)

type request struct{ f, from, value string }

const unknown = "?" // the result of an operation that never returned

// execute returns the result of a request and the next state. States are strings. In a collection, a comma follows each value.
func execute(model, state string, op request) (string, string) {
	switch op.f {
	case "read", "get", "contains":
		return state, state
	case "write", "put":
		return "null", op.value
	case "append":
		return "null", strings.TrimPrefix(state, "null") + op.value
	case "cas":
		if state != op.from {
			return "false", state
		}
		return "true", op.value
	case "enqueue", "push":
		return "null", state + op.value + ","
	case "dequeue":
		if first, rest, found := strings.Cut(state, ","); found {
			return first, rest
		}
		return "null", state
	case "pop":
		if state == "" {
			return "null", state
		}
		rest := state[:1+strings.LastIndexByte(state[:len(state)-1], ',')]
		return state[len(rest) : len(state)-1], rest
	case "add":
		return fmt.Sprint(state != "true"), "true"
	case "remove":
		return state, "false"
	case "acquire":
		if state != "null" {
			return "false", state
		}
		return "true", op.value
	case "release":
		if state != op.value {
			return "false", state
		}
		return "true", "null"
	}
	panic("unknown function " + op.f)
}

func byElement(history []porcupine.Operation) [][]porcupine.Operation {
	indexByElement := map[string]int{}
	parts := [][]porcupine.Operation{}
	for _, op := range history {
		element := op.Input.(request).value
		index, known := indexByElement[element]
		if !known {
			index = len(parts)
			indexByElement[element] = index
			parts = append(parts, nil)
		}
		parts[index] = append(parts[index], op)
	}
	return parts
}

func modelOf(name string) porcupine.Model {
	initial := map[string]string{"queue": "", "stack": "", "set": "false"}
	seed := maphash.MakeSeed()
	model := porcupine.Model{
		Init: func() interface{} {
			if state, found := initial[name]; found {
				return state
			}
			return "null"
		},
		Step: func(state, input, output interface{}) (bool, interface{}) {
			result, after := execute(name, state.(string), input.(request))
			return output == unknown || output == result, after
		},
		Hash: func(state interface{}) uint64 { return maphash.String(seed, state.(string)) },
	}
	if name == "set" {
		model.Partition = byElement
	}
	return model
}

func read(path string) []porcupine.Operation {
	file, err := os.Open(path)
	if err != nil {
		panic(err)
	}
	defer file.Close()
	history := []porcupine.Operation{}
	lines := bufio.NewReader(file)
	for {
		var op porcupine.Operation
		var input request
		var result string
		_, err := fmt.Fscanln(lines, &op.ClientId, &op.Call, &op.Return, &input.f, &input.from, &input.value, &result)
		if err != nil {
			return history
		}
		if op.Return < 0 {
			op.Return, result = math.MaxInt64, unknown
		}
		op.Input, op.Output = input, result
		history = append(history, op)
	}
}

func cpuSeconds() float64 {
	var usage syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	return float64(usage.Utime.Nano()+usage.Stime.Nano()) / 1e9
}

func main() {
	history := read(os.Args[2])
	began := cpuSeconds()
	verdict := 0
	if porcupine.CheckOperations(modelOf(os.Args[1]), history) {
		verdict = 1
	}
	fmt.Println(verdict, cpuSeconds()-began)
}
