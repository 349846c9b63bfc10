import { defineConfig } from "@playwright/test";
import base from "../playwright.config.ts";

// Run by e2e/bindings/check. The default configuration does not match these files.
export default defineConfig(base, { testMatch: "*.check.ts", outputDir: "../test-results", workers: 1 });
