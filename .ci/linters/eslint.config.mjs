// The recommended rules, for scripts that run in Node or in a browser.

import js from "@eslint/js";
import globals from "globals";
import typescript from "typescript-eslint";

export default [
  js.configs.recommended,
  ...typescript.configs.recommended.map((config) => ({ ...config, files: ["**/*.{ts,mts,cts}"] })),
  { languageOptions: { globals: { ...globals.browser, ...globals.node } } },
];
