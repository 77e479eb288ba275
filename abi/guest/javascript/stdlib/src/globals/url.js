import { URL, URLSearchParams } from "whatwg-url-minimum";
import { install } from "../install.js";

install({ URL, URLSearchParams });
