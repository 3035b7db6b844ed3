import { defineConfig } from 'vitest/config';

export default defineConfig({
  test: { include: ['*.vitest.test.ts'], testTimeout: 30_000, globalSetup: 'global-setup.ts' },
});
