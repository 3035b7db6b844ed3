/** The files of docs/operations that nodes serve, so that the web console can link to them offline. */
export const consoleGuides = ['damaged-storage.md', 'forked-metadata.md'] as const;
