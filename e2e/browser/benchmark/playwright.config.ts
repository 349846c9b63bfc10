import { defineConfig } from "@playwright/test";
import base from "../playwright.config.ts";

// The default configuration does not match these files.
export default defineConfig(base, { testMatch: "*.bench.ts", outputDir: "../test-results", workers: 1 });
