import { bcrypt } from "hash-wasm";

export default () => bcrypt({ password: "tea", salt: new Uint8Array(16), costFactor: 10 });
