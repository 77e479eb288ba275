import { Buffer } from "node:buffer";
import { install } from "../install.js";

install({ Buffer });
