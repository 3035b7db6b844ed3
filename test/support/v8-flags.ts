/** Tests on virtual time make mostly short-lived objects. A large young generation saves a sixth of their CPU time. */
export const youngGenerationFlags = ['--min-semi-space-size=64', '--max-semi-space-size=64'];
