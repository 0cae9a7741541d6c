// Prints the health of Kubernetes objects according to Argo CD's Lua health checks.
//
// Standard input is a JSON list of {"script": LUA, "object": OBJECT}. The output has one line for each.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"

	lua "github.com/yuin/gopher-lua"
	luajson "layeh.com/gopher-json"
)

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// argo runs a health check without Lua's standard libraries, most of which Argo CD withholds by default.
func argo(script string, object []byte) (health, message lua.LValue) {
	state := lua.NewState(lua.Options{SkipOpenLibs: true})
	defer state.Close()
	state.Push(state.NewFunction(lua.OpenBase))
	state.Call(0, 0)
	value, err := luajson.Decode(state, object)
	must(err)
	state.SetGlobal("obj", value)
	must(state.DoString(script))
	result := state.CheckTable(-1)
	return result.RawGetString("status"), result.RawGetString("message")
}

func main() {
	var cases []struct {
		Script string
		Object json.RawMessage
	}
	must(json.NewDecoder(os.Stdin).Decode(&cases))
	for _, one := range cases {
		health, message := argo(one.Script, one.Object)
		fmt.Printf("%s: %s\n", health, message)
	}
}
