import process from "node:process";
import { install } from "../install.js";

install({ process });
